// Finds the class members whose names the adapter's bundle and the script may shorten.
import { readFile, readdir } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import ts from "typescript";

/** The classes that a page can reach. Of a `Viewer` it needs only what the type `Espalier` has. */
const EXPORTED = ["EspalierPlayer"];
/** With the script, it can reach these too. */
export const OF_SCRIPT = ["AnyPlayer", "AskedViewer", "Viewer", "Volunteer"];
/** The browser scenes read these internal members. */
const OF_SCENES = ["hasSession"];
/** Members that only `@bufbuild/protobuf` and `@noble/hashes` themselves use. */
const OF_LIBRARIES =
  `assertBounds blockLen checkUtf8 decodeUtf8 digestInto encodeUtf8 encodeUtf8Into ensureCapacity
  outputLen padOffset roundClean stackPos uParse varint64 varint64Hi varint64Lo viewCache writeVarint64`.split(
    /\s+/,
  );
/** The files whose types reach neither a page nor a worker nor a node: those of the engines and their shells. */
const INTERNAL_TYPES = `(${[
  "(engine|membership|control)/.*",
  "shell/(?!device).*",
  "players/(?!figures|lookup|meter).*",
  "loaders|restarts|cut_parts",
].join("|")})\\.ts$`;

async function textsIn(folder, pattern) {
  const root = resolve(import.meta.dirname, folder);
  const names = (await readdir(root, { recursive: true })).filter((name) => pattern.test(name));
  return Promise.all(names.map((name) => readFile(join(root, name), "utf8")));
}

/**
 * Returns a pattern for esbuild's `mangleProps`. A name stays if it is public, or if a string, the browser,
 * hls.js or a type outside the engines has it too.
 */
export async function internalMembers(alsoExported = []) {
  const foreign = [
    ...(await textsIn(dirname(ts.getDefaultLibFilePath({})), /^lib\.(dom|es).*\.d\.ts$/)),
    ...(await textsIn("node_modules/hls.js/dist", /^hls\.d\.ts$/)),
  ];
  const [members, kept] = [
    new Set(OF_LIBRARIES),
    new Set(foreign.join().match(/\w+(?=\??[:(<])/g)),
  ];
  for (const name of OF_SCENES) kept.add(name);
  let hasInternalTypes = false;
  const visit = (node) => {
    ts.forEachChild(node, visit);
    if (
      ts.isStringLiteral(node) &&
      !ts.isLiteralTypeNode(node.parent) &&
      !ts.isImportDeclaration(node.parent)
    )
      kept.add(node.text);
    if (!node.name || !ts.isIdentifier(node.name)) return;
    if (ts.isClassElement(node) || ts.isParameterPropertyDeclaration(node, node.parent)) {
      const isPrivate = ts.getCombinedModifierFlags(node) & ts.ModifierFlags.Private;
      const isExported = [...EXPORTED, ...alsoExported].includes(
        ts.findAncestor(node, ts.isClassLike)?.name?.text,
      );
      (isExported && !isPrivate ? kept : members).add(node.name.text);
    } else if (ts.isTypeElement(node)) (hasInternalTypes ? members : kept).add(node.name.text);
  };
  const read = (text) => visit(ts.createSourceFile("", text, ts.ScriptTarget.Latest, true));
  for (const folder of ["client/src", "hls/src"])
    (await textsIn(folder, new RegExp(`^(?!${INTERNAL_TYPES}).*\\.ts$`))).forEach(read);
  hasInternalTypes = true;
  for (const folder of ["client/src", "hls/src"])
    (await textsIn(folder, new RegExp(`^${INTERNAL_TYPES}`))).forEach(read);
  return new RegExp(`^(\\$.*|${[...members].filter((name) => !kept.has(name)).join("|")})$`);
}
