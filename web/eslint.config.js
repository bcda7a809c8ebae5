// The rules of eslint for the packages of this workspace.
import js from "@eslint/js";
import tseslint from "typescript-eslint";
import { PLAYER_PAGE, TAKES_PART } from "./browsers.mjs";
import browsers from "./supported_apis.mjs";

export default tseslint.config(
  { ignores: ["**/dist/**", "**/gen/**", "dashboard/**", "released/**"] },
  js.configs.recommended,
  {
    // The engines are pure, so that recorded cases and virtual time can drive them.
    files: [
      "client/src/engine/**/*.ts",
      "client/src/players/{proxy_engine,delivery,demand,matcher,rate,reception,samples,time_shift,tracks,urls}.ts",
      "client/src/membership/*.ts",
      "hls/src/control/*.ts",
    ],
    rules: {
      "no-restricted-globals": [
        "error",
        "Date",
        "fetch",
        "performance",
        "queueMicrotask",
        "setInterval",
        "setTimeout",
      ],
    },
  },
  {
    // The scheduler decides from a `Situation` alone.
    files: ["client/src/engine/scheduler/*.ts"],
    rules: { "no-restricted-imports": ["error", { patterns: ["**/relay_engine.js"] }] },
  },
  {
    // The relay engine may change freely only if no public type is made of its types.
    files: [
      "client/src/{index,espalier,options,publication,statistics}.ts",
      "client/src/media/*.ts",
    ],
    rules: { "no-restricted-imports": ["error", { patterns: ["**/engine/*"] }] },
  },
  {
    files: ["client/src/**/*.ts", "hls/src/**/*.ts", "player/src/**/*.ts"],
    extends: [...tseslint.configs.strictTypeChecked],
    languageOptions: {
      parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname },
    },
    plugins: { browsers },
    rules: {
      "browsers/supported": ["error", TAKES_PART],
      "no-restricted-syntax": [
        "error",
        {
          selector:
            "CallExpression:matches([callee.name=addEventListener], [callee.property.name=addEventListener]) > ObjectExpression > [key.name=signal]",
          message: "Chromium 87 ignores this option. Use `listen`.",
        },
        {
          selector: "Literal[regex.pattern=/\\(\\?<[=!]/]",
          message: "Lookbehind needs Safari 16.4.",
        },
      ],
      "@typescript-eslint/restrict-template-expressions": [
        "error",
        { allowNumber: true, allowBoolean: true },
      ],
      // Generated enums are numbers on the wire. The compiler cannot check their conversion.
      "@typescript-eslint/no-unsafe-enum-assignment": "off",
      "@typescript-eslint/restrict-plus-operands": "off",
    },
  },
  { files: ["player/src/**/*.ts"], rules: { "browsers/supported": ["error", PLAYER_PAGE] } },
  {
    files: ["*/test/**/*.ts"],
    extends: [tseslint.configs.base],
    // The base rule mistakes the names in types for variables.
    rules: { "no-unused-vars": "off", "@typescript-eslint/no-unused-vars": "error" },
  },
  {
    files: ["**/*.mjs", "**/test/**", "*.js", "{page,systems}/**/*.js"],
    languageOptions: {
      globals: {
        process: "readonly",
        console: "readonly",
        URL: "readonly",
        URLSearchParams: "readonly",
        fetch: "readonly",
        Buffer: "readonly",
        setTimeout: "readonly",
        clearTimeout: "readonly",
        setInterval: "readonly",
        clearInterval: "readonly",
        crypto: "readonly",
        window: "readonly",
        document: "readonly",
        performance: "readonly",
        Event: "readonly",
        CustomEvent: "readonly",
        TextDecoder: "readonly",
        TextEncoder: "readonly",
        EventTarget: "readonly",
        AbortController: "readonly",
        AbortSignal: "readonly",
        DOMException: "readonly",
        ReadableStream: "readonly",
        Headers: "readonly",
        Request: "readonly",
        Response: "readonly",
      },
    },
  },
);
