import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

// Node's types are left out. The first set of libraries lacks Symbol.asyncDispose, and the second has it.
for (const lib of ["es2020,dom", "es2025,esnext.disposable,dom"]) {
  test(`a program compiles with the libraries ${lib}`, () => {
    const flags = ["--ignoreConfig", "--noEmit", "--strict", "--skipDefaultLibCheck", "--target", "es2020", "--module", "nodenext", "--lib", lib];
    const { status, stdout } = spawnSync("../node_modules/.bin/tsc", [...flags, "usage.mts"], { cwd: import.meta.dirname, encoding: "utf8" });
    assert.deepEqual([stdout, status], ["", 0]);
  });
}
