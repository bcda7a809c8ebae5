// The oldest browsers that the packages support, and how esbuild compiles for them.
import { readFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import ts from "typescript";

/**
 * The versions whose APIs the code may use. Chromium and Safari are a little older than the manual promises,
 * because `client/src/compat/baseline.ts` can only test for features, and lets these take part too.
 */
export const TAKES_PART = { chrome: 84, firefox: 128, safari: 15.4, safari_ios: 15.4 };
export const PLAYER_PAGE = { ...TAKES_PART, chrome: 87 };

export const inject = [fileURLToPath(new URL("client/src/compat/injected.ts", import.meta.url))];

/**
 * Renames `#field` to `$field`. esbuild would use a WeakMap for each, which is larger and slower. With
 * `isNumbered`, each file counts its fields from `$0`, so that a minified bundle needs few distinct names.
 */
export const plainFields = (isNumbered) => ({
  name: "plain fields",
  setup({ onLoad }) {
    onLoad({ filter: /\.ts$/ }, async ({ path }) => {
      const text = await readFile(path, "utf8");
      if (!text.includes(".#")) return undefined;
      const numbers = new Map();
      let contents = "";
      let copied = 0;
      const visit = (node) => {
        ts.forEachChild(node, visit);
        if (!ts.isPrivateIdentifier(node)) return;
        // A base class may have a private field of the same name.
        const { name, heritageClauses } = ts.findAncestor(node, ts.isClassLike);
        const suffix = heritageClauses ? `$${name.text}` : "";
        if (!numbers.has(node.text)) numbers.set(node.text, numbers.size);
        const field = isNumbered ? numbers.get(node.text) : node.text.slice(1);
        contents += `${text.slice(copied, node.getStart())}$${field}${suffix}`;
        copied = node.end;
      };
      visit(ts.createSourceFile(path, text, ts.ScriptTarget.Latest, true));
      return { contents: contents + text.slice(copied), loader: "ts" };
    });
  },
});

/** Returns a plugin that replaces texts in a dependency's file. Only a file's first plugin takes effect. */
export const patch = (filter, ...changes) => ({
  name: "patch",
  setup({ onLoad }) {
    onLoad({ filter }, async ({ path }) => ({
      contents: changes.reduce(
        (text, change) => text.replace(...change),
        await readFile(path, "utf8"),
      ),
    }));
  },
});

/** Removes the messages of errors that a dependency throws for its callers' bugs, or catches itself. */
export const WITHOUT_MESSAGES = [/(throw new \w*Error)\([^;\n]*\);$/gm, "$1();"];

/** While it loads, `@noble/hashes` calls `padStart`, which needs Chromium 57. */
const withoutPadStart = patch(
  /@noble.hashes.utils\.js$/,
  ["i.toString(16).padStart(2, '0')", "(256 + i).toString(16).slice(1)"],
  WITHOUT_MESSAGES,
);
/** Browsers without `BigInt` take no part, so they need no other code for 64 bits. */
const onlyBigInt = patch(/proto-int64\.js$/, [
  /const ok =[^]*?if \(ok\) (\{[^]*?\n {4}\})[^]*?\n\}/,
  "$1}",
]);

/** Options for code in other people's pages, which must load in Chromium 53 and Safari 12. */
export const LOADS_ANYWHERE = {
  target: "es2016",
  // Only modules keep `import()`. Browsers without it get them through the site's bundler.
  supported: { "dynamic-import": true },
  inject,
  plugins: [plainFields(false), withoutPadStart, onlyBigInt],
  // The literals become calls.
  logOverride: { bigint: "silent" },
  // Fields without an initial value then need no code.
  tsconfigRaw: { compilerOptions: { useDefineForClassFields: false, alwaysStrict: true } },
};
