// Runs the samples of docs/typescript.md.

import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { transform } from "esbuild";

const manual = readFileSync(new URL("../../../docs/typescript.md", import.meta.url), "utf8");

/** The blocks of TypeScript, by the title of their section. */
export const samples = manual.split("\n## ").flatMap((section) => {
  return [...section.matchAll(/```ts\n(.*?)```/gs)].map(([, source]) => ({ title: section.split("\n")[0], source }));
});

/** Runs a sample with the names that it leaves to the reader. */
export async function runSample({ source }, names) {
  const body = source.replace(/^import (.*) from (.*);$/gm, "const $1 = require($2);");
  const { code } = await transform(`async function sample() { ${body} }`, { loader: "ts", target: "node26" });
  await new Function("require", ...Object.keys(names), `${code}; return sample();`)(createRequire(import.meta.url), ...Object.values(names));
}
