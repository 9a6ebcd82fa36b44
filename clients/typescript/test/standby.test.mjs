// The choice of a node for each renewal (rule K29). test/clients checks the connection itself.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Standby } from "../dist/standby.js";

test("a slow node gets a second renewal only if all nodes are slow", () => {
  const [a, b, c] = ["a", "b", "c"].map((name) => ({ name }));
  const standby = new Standby({ nodes: [a, b, c], current: a, connections: { hasIdle: (node) => node !== b } }, { tls: true, ttl: 10_000 });
  const choose = (length) => Array.from({ length }, () => standby.choose());
  assert.deepEqual(choose(3), [a, c, b]);
  standby.ended(b);
  assert.deepEqual(choose(2), [b, a]);
  standby.renewed(c);
  assert.deepEqual(choose(1), [a]);
});
