// The package under the tools of a program: bundlers and fake clocks.

import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import * as imported from "coordd";
import { build } from "esbuild";
import { startNode } from "./cluster.mjs";

const { run } = await startNode();
const root = fileURLToPath(new URL("..", import.meta.url));

describe("the package", { concurrency: true, timeout: 120_000 }, () => {
  for (const [format, file] of [["cjs", "program.cjs"], ["esm", "program.mjs"]]) {
    test(`works in a minified bundle of the format ${format}`, async (t) => {
      const directory = mkdtempSync(join(tmpdir(), "coordd-test-"));
      t.after(() => rmSync(directory, { recursive: true }));
      const contents = `import { locks } from "coordd"; locks.request("${format}", () => console.log(locks === require("coordd").locks));`;
      const outfile = join(directory, file);
      await build({ stdin: { contents, resolveDir: root }, bundle: true, minify: true, platform: "node", format, outfile });
      const { line, exit } = run(t, `import ${JSON.stringify(outfile)};`);
      assert.deepEqual([await line(), await exit], ["true", 0]);
    });
  }

  const load = 'const { locks } = await import("coordd");';
  const fake = 'const clock = FakeTimers.install({ toNotFake: ["nextTick"] });'; // as Vitest does
  for (const [when, start] of [["before", fake + load], ["after", load + fake]]) {
    test(`ignores a fake clock that is installed ${when} it loads`, async (t) => {
      const { line, exit } = run(t, `import "node:net"; import FakeTimers from "@sinonjs/fake-timers"; ${start}
        await locks.request("${when}", async (lock) => {
          const waits = [200, 100].map((timeout) => locks.acquire("${when}", { timeout }).catch((error) => error.name));
          const timers = clock.countTimers();
          clock.tick(3_600_000);
          clock.setSystemTime(new Date("2100-01-01"));
          console.log([timers, ...(await Promise.all(waits)), lock.lost].join());
        });`);
      assert.deepEqual([await line(), await exit], ["0,TimeoutError,TimeoutError,false", 0]);
    });
  }

  test("gives the same objects to import and to require", () => {
    for (const [name, value] of Object.entries(createRequire(import.meta.url)("coordd"))) assert.equal(imported[name], value, name);
  });

  test("has no cycle of imports, not even of types", () => {
    const importsOf = (file) => [...readFileSync(join(root, "src", file), "utf8").matchAll(/"\.\/([\w-]+)\.js"/g)].map((m) => `${m[1]}.ts`);
    const unchecked = new Set(readdirSync(join(root, "src")));
    const visit = (file, path) => {
      assert(!path.includes(file), [...path, file].join(" imports "));
      if (unchecked.delete(file)) for (const next of importsOf(file)) visit(next, [...path, file]);
    };
    for (const file of unchecked) visit(file, []);
  });
});
