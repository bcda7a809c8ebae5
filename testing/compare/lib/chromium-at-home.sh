#!/bin/sh -e
# Starts Chromium in the namespace of the process HOME_PID, and in the control group whose list of
# processes is QUOTA_MEMBERS, if there is one. Puppeteer speaks to it over pipes.
[ -z "$QUOTA_MEMBERS" ] || echo $$ > "$QUOTA_MEMBERS"
exec nsenter --net --target "$HOME_PID" "$CHROMIUM" "$@"
