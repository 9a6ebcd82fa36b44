// The client's HTTP, against servers that answer as proxies do, or wrongly.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { Connections, header } from "../dist/http.js";
import { Node } from "../dist/node.js";
import { ResponseParser } from "../dist/response.js";
import { settingsOf } from "../dist/settings.js";
import { until } from "./cluster.mjs";

const ok = "HTTP/1.1 200 OK\r\n";
const sized = "Content-Length: 3\r\n\r\né!";
const chunked = `${ok}Transfer-Encoding: chunked\r\n\r\n`;

/** Starts a server that calls `reply` with the socket for each request. */
async function serve(t, reply) {
  const sockets = [];
  const server = createServer((socket) => sockets.push(socket.on("data", () => reply(socket)).on("error", () => {})));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const settings = settingsOf({ endpoints: `127.0.0.1:${server.address().port}` });
  const [connections, node] = [new Connections(settings), new Node(settings.endpoints[0])];
  t.after(() => (connections.close(), server.close()));
  return { sockets, get: async (options) => connections.exchange(node, { path: "/", headers: "", timeout: 60_000, ...options }) };
}

for (const [name, text, { body = "é!", connections = 1, end = false } = {}] of [
  ["a length", ok + sized],
  ["chunks, an extension and a trailer", `${chunked}2;a=b\r\né\r\n0A\r\n\r\n0\r\n\r\n123\r\n0\r\nA: b\r\n\r\n`, { body: "é\r\n0\r\n\r\n123" }],
  ["interim answers", `HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103\r\nLink: a\r\n\r\n${ok}${sized}`],
  ["no content", "HTTP/1.1 204 No Content\r\n\r\n", { body: "" }],
  ["a close as its end", `${ok}\r\né!`, { connections: 2, end: true }],
  ["Connection: close", `${ok}connection:Close\r\n${sized}`, { connections: 2 }],
  ["Connection: Upgrade, close", `${ok}Connection: Upgrade, close\r\n${sized}`, { connections: 2 }],
  ["HTTP/1.0", `HTTP/1.0 200 OK\r\n${sized}`, { connections: 2 }],
  ["a short Keep-Alive", `${ok}Keep-Alive: timeout=1\r\n${sized}`, { connections: 2 }],
  ["a second answer behind it", ok + sized + ok + sized, { connections: 2 }],
]) {
  test(`an answer with ${name} is read from packets of any size`, async (t) => {
    const { get, sockets } = await serve(t, (socket) => (end ? socket.end(text) : socket.write(text)));
    assert.deepEqual([(await get()).body, (await get()).body, sockets.length], [body, body, connections]);
    const bytes = Buffer.from(text).toString("latin1");
    for (let size = 1; size < bytes.length; size++) {
      let got = "";
      const parser = new ResponseParser((part) => (got += part));
      for (let at = 0; at < bytes.length; at += size) parser.push(bytes.slice(at, at + size));
      parser.end();
      assert.deepEqual([parser.complete, Buffer.from(got, "latin1").toString()], [true, body]);
    }
  });
}

test("a wrong, incomplete or oversized answer is a fault in doubt", async (t) => {
  for (const [text, fault] of [
    ["", /closed/],
    ["-ERR unknown command\r\n", /status line is "-ERR/],
    ["HTTP/1.1 101 Switching Protocols\r\n\r\n", /status line/],
    [`${ok}Coord-Cluster: a\nB: c\r\n${sized}`, /header/],
    [`${ok}Content-Length: 2\r\n${sized}`, /Content-Length/],
    [`${ok}Content-Length: -1\r\n\r\n`, /Content-Length/],
    [`${ok}Transfer-Encoding: chunked\r\n${sized}`, /Content-Length/],
    [`${ok}Transfer-Encoding: gzip\r\n\r\n`, /Transfer-Encoding/],
    [`${ok}Content-Length: 3\r\n\r\n{}`, /closed/],
    [`${chunked}2\r\n{}\r\n`, /closed/],
    [`${chunked}1\r\n{}\r\n`, /chunk end/],
    [`${chunked}0x2\r\n`, /chunk size/],
    [ok + "A: b\r\n".repeat(3000), /too large/],
    [chunked + "0".repeat(20_000), /too large/],
    [`${ok}\r\n${"a".repeat(33 << 20)}`, /too large/],
  ]) {
    const result = await (await serve(t, (socket) => socket.end(text))).get();
    assert.match(result.fault, fault);
    assert.equal(result.address, "127.0.0.1");
  }
});

test("an idle connection is dropped if the server closes it or writes to it", async (t) => {
  const { get, sockets } = await serve(t, (socket) => socket.write(ok + sized));
  await get();
  await once(sockets[0].end(), "close");
  assert.equal((await get()).status, 200);
  sockets[1].write("HTTP/1.1 408 Request Time-out\r\n\r\n");
  await once(sockets[1], "close");
  assert.equal((await get()).status, 200);
});

test("a connection is dropped after a timeout, so that a late answer reaches nobody", async (t) => {
  let requests = 0;
  const { get, sockets } = await serve(t, (socket) => ++requests !== 2 && socket.write(ok + sized));
  await get();
  assert.equal((await get({ timeout: 10 })).fault, "no response in 10 ms");
  await until(() => sockets[0].closed);
});

test("a path or a header cannot add a line to a request", async (t) => {
  await assert.rejects((await serve(t, assert.fail)).get({ path: "/\r\nA: b" }), TypeError);
  assert.throws(() => header("traceparent", "a\r\nB: c"), TypeError);
});

test("a stream is read only as fast as the program asks", async (t) => {
  const line = `${"€".repeat(99)}${"a".repeat(200)}`.repeat(500);
  const { get, sockets } = await serve(t, (socket) => socket.end(`${ok}\r\n${`${line}\n`.repeat(60)}last`));
  const [slow, fast] = [await get({ stream: true }), await get({ stream: true })];
  for (const { body, rest } of [fast, slow]) {
    assert(sockets[0].writableLength > 0);
    assert.equal(body, line);
    for (let i = 1; i < 60; i++) assert.equal(await rest.next(), line);
    assert.equal(await rest.next(), "last");
    await assert.rejects(rest.next(), /has ended/);
  }
});
