// `npm run lint` runs in the root of the repository, so that it also covers the examples and test programs.
//
// typescript-eslint needs the API of TypeScript 6, so package.json installs that under the name "typescript". The
// compiler, tsc, is TypeScript 7, under the name "@typescript/native".
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import ts from "typescript-eslint";

const globals = Object.fromEntries(Object.getOwnPropertyNames(globalThis).map((name) => [name, "readonly"]));

export default defineConfig(
  { ignores: ["**/dist/", "**/node_modules/"] },
  js.configs.recommended,
  ts.configs.strict,
  { languageOptions: { globals }, rules: { eqeqeq: "error" } },
  {
    files: ["clients/typescript/src/**/*.ts"],
    extends: [ts.configs.strictTypeChecked],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
    rules: {
      // clock.ts has the versions that a fake clock does not reach.
      "no-restricted-globals": ["error", "Date", "performance", ...Object.keys(globals).filter((name) => /^(set|clear)[A-Z]/.test(name))],
      "max-lines-per-function": ["error", 70],
      "@typescript-eslint/no-confusing-void-expression": ["error", { ignoreArrowShorthand: true }],
      "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
      // The reason of an AbortSignal can be any value, and is passed on as it is.
      "@typescript-eslint/prefer-promise-reject-errors": ["error", { allowThrowingAny: true, allowThrowingUnknown: true }],
    },
  },
);
