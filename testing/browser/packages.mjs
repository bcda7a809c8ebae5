// The scenes use the npm packages that are installed in `web`.
import { createRequire } from "node:module";

/** The folder of the browser packages. */
export const WEB = new URL("../../web/", import.meta.url).pathname;

/** Loads a development dependency of `web/package.json`. */
export const loadPackage = createRequire(WEB);
