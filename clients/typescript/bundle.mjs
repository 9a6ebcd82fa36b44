// Adds two files to the output of tsc, which is in dist or in the directory of the first argument:
//
//   renewal-source.js   the renewal thread as a string, because a bundler would leave a file behind
//   index.mjs           the package for bundlers, because a bundled ES module cannot `require` Node's modules
//
// Node itself loads only index.js, and a bundler only index.mjs, so `import` and `require` give the same objects.

import { writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { build } from "esbuild";

const root = import.meta.dirname;
const dist = resolve(process.argv[2] ?? resolve(root, "dist"));
const options = { absWorkingDir: root, bundle: true, platform: "node", target: "node26" };

const thread = await build({ ...options, entryPoints: ["src/renewal-thread.ts"], write: false });
writeFileSync(resolve(dist, "renewal-source.js"), `exports.source = ${JSON.stringify(thread.outputFiles[0].text)};\n`);
await build({ ...options, entryPoints: ["src/index.ts"], format: "esm", external: ["./renewal-source.js"], outfile: resolve(dist, "index.mjs") });
