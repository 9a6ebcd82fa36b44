import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import ts from "typescript";

const usage = fileURLToPath(new URL("usage.mts", import.meta.url));

// Node's types are left out. The first set of libraries lacks Symbol.asyncDispose, and the second has it.
for (const lib of [["es2020", "dom"], ["es2022", "esnext.disposable", "dom"]]) {
  test(`a program compiles with the libraries ${lib.join(", ")}`, () => {
    const settings = { lib, types: [], strict: true, target: "es2020", module: "node16", skipDefaultLibCheck: true, noEmit: true };
    const program = ts.createProgram([usage], ts.convertCompilerOptionsFromJson(settings, ".").options);
    const errors = ts.getPreEmitDiagnostics(program).map(({ file, messageText }) => [file?.fileName, messageText]);
    assert.deepEqual(errors, []);
  });
}
