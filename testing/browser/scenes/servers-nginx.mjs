// The interruptions of `servers-mediamtx` with nginx-rtmp, whose old playlist stays.
import { nginxRtmp } from "../media_servers.mjs";
import interruptions from "./servers-mediamtx.mjs";

export default (stage, say) => interruptions(stage, say, nginxRtmp);
