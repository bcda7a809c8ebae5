/**
 * Lets hls.js introduce each player that is made with our settings, before it loads anything.
 *
 * hls.js makes one object of the class `cmcdController` for each player. This module sets a class
 * that makes the same object, and then puts our loaders before those that the player has. The
 * classes of hls.js come from the player, so this works with the page's own copy of hls.js.
 */
import type Hls from "hls.js";
import type { HlsConfig, Loader, LoaderContext } from "hls.js";
import { explain } from "./outsiders.js";
import { classOf } from "./watched_player.js";

type Controller = HlsConfig["cmcdController"];
/** What hls.js needs of such an object. */
interface Part {
  readonly destroy: () => void;
}
/** The loaders that a player reads from the CDN with. */
export type Plain = Pick<HlsConfig, "pLoader" | "fLoader"> & {
  readonly loader: new (config: HlsConfig) => Loader<LoaderContext>;
};

/** Versions of hls.js that cannot play from the tree. */
const TOO_OLD = /^(0\.[1-9]|1\.[0-5]\.)/;

const entrances = new WeakSet<object>();

/**
 * Returns the controller for hls.js's configuration. `enters` gets each new player, and returns its
 * loaders. `own` is the controller that the page has set.
 */
export function entrance(
  enters: (hls: Hls, plain: Plain) => Pick<HlsConfig, "pLoader" | "fLoader">,
  own: Controller,
): Controller {
  /** Called with `new`, which then returns the object that this returns. */
  function Entrance(hls: Hls): Part {
    const { config } = hls;
    const { DefaultConfig, version } = classOf(hls);
    // A page may have put our settings into the defaults of hls.js.
    const Its = [own, DefaultConfig.cmcdController].find((one) => one && !entrances.has(one));
    // If the page uses CMCD, this replaces the player's loaders. So they are read afterwards.
    const part: Part = Its ? new Its(hls) : { destroy: () => undefined };
    // Advertisements and previews have players of their own, with the settings of the main one.
    if (config.primarySessionId !== undefined) return part;
    if (TOO_OLD.test(version)) {
      explain(`Espalier takes no part: it needs hls.js 1.6, and this is ${version}.`);
      return part;
    }
    const { loader, pLoader, fLoader } = config;
    Object.assign(config, enters(hls, { loader, pLoader, fLoader }));
    return part;
  }
  entrances.add(Entrance);
  return Entrance as unknown as Controller;
}
