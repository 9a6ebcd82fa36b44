// Runs driver.mjs, or the module in the second argument, with the bug that the first argument names. Each bug replaces a
// function of the standard library or changes a public class, so it does not depend on the client's source.

import { Socket } from "node:net";
import { OutcomeUnknownError } from "../../../clients/typescript/dist/index.js";

function editRequests(pattern, replacement) {
  const { write } = Socket.prototype;
  Socket.prototype.write = function (data, ...rest) {
    return write.call(this, String(data).replace(pattern, replacement), ...rest);
  };
}

const bugs = {
  /** Gives each attempt to send an element a new request ID of the same length. */
  duplicate_send() {
    let attempts = 0;
    editRequests(/(channels:send .*"request_id":")./s, (_, start) => start + "abcdefghijklmnopqrstuvwxyz"[attempts++ % 26]);
  },
  /** Requests a shorter lease than the client's deadline assumes. */
  short_lease() {
    const { stringify } = JSON;
    JSON.stringify = (fields, ...rest) => stringify(fields?.ttl ? { ...fields, ttl: "5s" } : fields, ...rest);
  },
  /** Reports an unknown outcome as unavailable. */
  hidden_doubt() {
    Object.setPrototypeOf(OutcomeUnknownError, function (message) {
      return new Proxy(new Error(message), { get: (error, key) => (key === "name" ? "UnavailableError" : error[key]) });
    });
  },
  /** Cancels the wrong call to release a lock. */
  leaked_hold() {
    editRequests(/locks:unlock( .*"request_id":")./s, "calls:cancel$1x");
  },
  /** Never closes a socket. */
  leaked_socket() {
    Socket.prototype._destroy = function (error, done) {
      this._handle?.readStop();
      done(error);
    };
  },
  /** Never aborts the signal of a hold. */
  no_notice() {
    AbortController.prototype.abort = () => {};
  },
};

bugs[process.argv[2]]();
await import(`./${process.argv[3] ?? "driver"}.mjs`);
