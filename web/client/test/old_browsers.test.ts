/** Checks the built files against old browsers: their syntax, what they do while loading, and their APIs. */
import { parse } from "acorn";
import { buildSync } from "esbuild";
import { Linter } from "eslint";
import es from "eslint-plugin-es-x";
import { readFileSync, readdirSync } from "node:fs";
import { createContext, runInContext } from "node:vm";
import { describe, expect, test, vi } from "vitest";
import { TAKES_PART } from "../../browsers.mjs";
import apis, { OWNERS, lacking } from "../../supported_apis.mjs";

const read = (path: string) => readFileSync(path, "utf8");
const [SCRIPT, WORKER] = [
  "player/dist/assets/espalier.js",
  "player/dist/assets/espalier-worker.js",
];
const OPTIONS = { endpoints: ["https://node.example"], channel: "news", consent: "share" };

const SELF_TEST = "player/dist/assets/rehearsal.js";

test.each([SCRIPT, WORKER, SELF_TEST])("%s is ES2016", (path) => {
  expect(() => parse(read(path), { ecmaVersion: 2016 })).not.toThrow();
});

test.each(["client/dist", "hls/dist"])(
  "the modules in %s are ES2016, except for import()",
  (folder) => {
    const names = readdirSync(folder, { recursive: true }) as string[];
    expect(names).toContain("index.js");
    for (const name of names.filter((it) => /^(?!scripts).*\.js$/.test(it))) {
      const code = read(`${folder}/${name}`).replaceAll("import(", "load(");
      expect(() => parse(code, { ecmaVersion: 2016, sourceType: "module" }), name).not.toThrow();
    }
  },
);

/** Returns a page without the built-ins that MDN's data says a browser lacks. */
function pageOf(browser: object): any {
  const page = createContext({
    ...{
      URL,
      TextEncoder,
      TextDecoder,
      CustomEvent,
      crypto,
      performance,
      setTimeout,
      clearTimeout,
    },
    console: { warn: vi.fn() },
    fetch: vi.fn(async () => Response.json({ source: "https://cdn.example/live.m3u8" })),
    addEventListener: vi.fn(),
    dispatchEvent: vi.fn(),
    document: {
      scripts: [],
      addEventListener: vi.fn(),
      createElement: () => ({}),
      createDocumentFragment: () => new EventTarget(),
    },
    HTMLScriptElement: class {},
    EventTarget: function () {
      throw new TypeError("Illegal constructor");
    },
  });
  const scope = runInContext("this.self = this.window = this", page);
  const lacks = (feature: unknown) => lacking(feature, browser);
  for (const name of Object.getOwnPropertyNames(scope).filter((it) => !Object.hasOwn(page, it))) {
    for (const [member, feature] of Object.entries(OWNERS[name] ?? {}))
      for (const owner of [scope[name], scope[name]?.prototype])
        if (owner && lacks(feature)) Reflect.deleteProperty(owner, member);
    if (lacks(OWNERS[name])) runInContext(`delete this.${name}`, page);
  }
  expect(runInContext("[typeof BigInt, typeof globalThis, typeof [].at]", page)).toEqual(
    Array(3).fill("undefined"),
  );
  // esbuild turns literals with newer syntax into calls.
  page.RegExp = function (pattern: string, flags = "") {
    parse(String(new RegExp(pattern, flags)), { ecmaVersion: 2016 });
    return new RegExp(pattern, flags);
  };
  return page;
}

/** Loads a module as a site's bundler would, without compiling it, and returns its exports. */
function load(path: string, page: object): any {
  const options = { bundle: true, write: false, globalName: "loaded", ignoreAnnotations: true };
  const [{ text }] = buildSync({ entryPoints: [path], ...options }).outputFiles!;
  return runInContext(`${text}; loaded`, page);
}

describe.each([{ chrome: 53 }, { safari: 12 }])("in %o", (browser) => {
  test("the script says why it takes no part, and the page's calls work", async () => {
    const page = Object.assign(pageOf(browser), {
      espalierOptions: { ...OPTIONS, consent: "ask" },
    });
    const before = { ...page };
    runInContext(read(SCRIPT), page);
    await vi.waitFor(() => expect(page.dispatchEvent).toHaveBeenCalled());
    const { espalier } = page;
    espalier.addEventListener("joined", vi.fn());
    espalier.setConsent("share");
    expect(espalier.diagnose()).toMatch("too old");
    expect([espalier.statistics().fromPeers, espalier.viewer.totals.bytesFromCdn]).toEqual([0, 0]);
    await espalier.remove();
    expect(Object.keys(page).filter((it) => page[it] !== before[it])).toEqual(["espalier"]);
  });

  test("the script takes no part in rehearsals", async () => {
    const page = Object.assign(pageOf(browser), { espalierOptions: { rehearsal: "a.0" } });
    runInContext(read(SCRIPT), page);
    await vi.waitFor(() => expect(page.espalierRehearsal.diagnose()).toMatch("too old"));
  });

  test("the self-test gives its verdict", () => {
    const page = Object.assign(pageOf(browser), { location: { hash: "" }, navigator: {} });
    const elements: any = {};
    page.document.getElementById = (id: string) => (elements[id] ??= { appendChild: Object });
    page.document.createElement = () => ({ appendChild: Object });
    page.document.createTextNode = String;
    page.document.querySelector = () => ({ href: "https://node.example/player/assets/style.css" });
    runInContext(read(SELF_TEST), page);
    expect(elements.status.textContent).toMatch("can neither");
  });

  test("the worker leaves requests alone", () => {
    const [page, respondWith] = [pageOf(browser), vi.fn()];
    runInContext(read(WORKER), page);
    Object.fromEntries(page.addEventListener.mock.calls).fetch({ request: {}, respondWith });
    expect(respondWith).not.toHaveBeenCalled();
  });

  test.each(["index.js", "espalier.bundle.js"])("the client's %s opens no session", (name) => {
    const [{ Espalier }, onSession] = [load(`client/dist/${name}`, pageOf(browser)), vi.fn()];
    new Espalier({ ...OPTIONS, onSession }).close();
    expect(onSession.mock.calls).toEqual([["this browser is too old"]]);
  });

  test("the package's AnyPlayer takes no part", () => {
    const { AnyPlayer } = load("client/dist/any/index.js", pageOf(browser));
    expect(new AnyPlayer(OPTIONS).diagnose()).toMatch("too old");
  });

  test.each(["index.js", "espalier-hls.bundle.js"])(
    "the adapter's %s lets hls.js play",
    async (name) => {
      const { EspalierPlayer } = load(`hls/dist/${name}`, pageOf(browser));
      const [onOrigin, own] = [vi.fn(), {}];
      const player = new EspalierPlayer({ ...OPTIONS, onOrigin });
      player.setConsent("receive");
      expect(player.config(own)).toBe(own);
      expect(player.statistics({}).fromPeers).toBe(0);
      await vi.waitFor(() =>
        expect(onOrigin).toHaveBeenCalledWith("https://cdn.example/live.m3u8"),
      );
      player.destroy();

      const send = vi.fn((_context, _settings, callbacks) => callbacks.onSuccess({}));
      const config = new EspalierPlayer({
        ...OPTIONS,
        resolve: (url: string) => `${url}?signed`,
      }).config({
        loader: class {
          load = send;
        },
      });
      new config.cmcdController({ config, constructor: { DefaultConfig: {} } });
      for (const Loader of [config.pLoader, config.fLoader])
        new Loader().load({ url: "a" }, {}, { onSuccess: vi.fn() });
      expect(send.mock.calls.map(([{ url }]) => url)).toEqual(["a?signed", "a?signed"]);
    },
  );
});

/** Returns the APIs in some code that a browser which takes part may lack. Without types, methods are known by name. */
function newerApis(code: string): string[] {
  const methods = Object.keys(es.configs["flat/restrict-to-es2020"].rules).filter((it) =>
    /(array|string)-prototype/.test(it),
  );
  // Fields may have the names of methods, such as `at`.
  const calls = code.replace(/\bat\b(?!\()/g, "$&Field");
  const found = new Linter().verify(calls, {
    plugins: { apis, "es-x": es },
    settings: { "es-x": { aggressive: true } },
    rules: {
      "apis/supported": [2, TAKES_PART],
      ...Object.fromEntries(methods.map((it) => [it, 2])),
    },
  });
  return [
    ...new Set(found.map(({ message }) => /'(.*)'/.exec(message)?.[1] ?? message.split(" ")[0])),
  ].sort();
}

test("the script and its dependencies use newer APIs only after testing for them", () => {
  expect(newerApis("AbortSignal.any(x.findLast(y))")).toEqual([
    "AbortSignal.any",
    "Array.prototype.findLast",
  ]);
  expect(newerApis(read(SCRIPT))).toEqual([
    "CSSStyleSheet.CSSStyleSheet",
    "String.prototype.isWellFormed",
    "Uint8Array.fromHex",
    "Uint8Array.prototype.toHex",
    "reportError",
  ]);
});
