// Checks of arguments. Each returns its value, or throws an error that names the argument.

import { inspect, promisify, types } from "node:util";

export const DAY = 86_400_000;

export function show(value: unknown): string {
  return inspect(value, { depth: 0, maxStringLength: 60, breakLength: Infinity });
}

/** Returns the type of a built-in object, such as "Map", or "Object" for a plain object or an instance of an ordinary class. */
export function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Checks a string that must fit into maxBytes of UTF-8. */
export function text(what: string, value: unknown, maxBytes: number): string {
  if (typeof value !== "string") throw new TypeError(`${what} must be a string, not ${show(value)}`);
  if (!value.isWellFormed()) throw new TypeError(`${what} has a lone surrogate, which UTF-8 cannot encode`);
  const bytes = Buffer.byteLength(value);
  if (bytes > maxBytes) throw new RangeError(`${what} is ${bytes} bytes of UTF-8, but must be at most ${maxBytes}`);
  return value;
}

/** Checks the name of an object. */
export function name(what: string, value: unknown): string {
  const checked = text(what, value, 256);
  if (checked === "") throw new TypeError(`${what} must not be empty`);
  if (/\p{Control}/u.test(checked)) throw new TypeError(`${what} ${show(value)} must not contain control characters`);
  return checked;
}

export function number(what: string, value: unknown, min: number, max: number): number {
  if (typeof value !== "number") throw new TypeError(`${what} must be a number, not ${show(value)}`);
  if (!(value >= min && value <= max)) throw new RangeError(`${what} must be from ${min} to ${max}, not ${value}`);
  return value;
}

export function integer(what: string, value: unknown, min: number, max = Number.MAX_SAFE_INTEGER): number {
  const checked = number(what, value, min, max);
  if (!Number.isInteger(checked)) throw new RangeError(`${what} must be an integer, not ${checked}`);
  return checked;
}

/** Checks a timeout, and returns Infinity for none. The timers of Node cannot count 25 days. */
export function timeout(value: unknown): number {
  return value === undefined || value === Infinity ? Infinity : number("timeout (ms)", value, 0, 24 * DAY);
}

export function signal(value: unknown): AbortSignal | undefined {
  if (value === undefined || value instanceof AbortSignal) return value;
  throw new TypeError(`signal must be an AbortSignal, not ${show(value)}`);
}

/** Checks a boolean that is false by default. */
export function flag(what: string, value: unknown): boolean {
  if (typeof (value ?? false) !== "boolean") throw new TypeError(`${what} must be true or false, not ${show(value)}`);
  return value === true;
}

/** Checks a callback, and wraps it to check its result. Its work must be over when that result settles. */
export function callback<A, R>(value: (argument: A) => R): (argument: A) => Promise<R> {
  if (typeof value !== "function") throw new TypeError(`the callback must be a function, not ${show(value)}`);
  if (types.isGeneratorFunction(value)) throw new TypeError("the callback is a generator function, so calling it does not run it; use an async function");
  if (value.length > 1 && !(promisify.custom in value)) {
    throw new TypeError("the callback gets only one argument; return a promise instead of calling done, or pass (argument) => f(argument) if it already does");
  }
  return async (argument) => {
    const result = await value(argument);
    if (types.isGeneratorObject(result)) throw new TypeError("the callback returned a generator, whose code has not run; iterate over it inside the callback");
    return result;
  };
}

/** Checks an iterable. It rejects strings and buffers, which would be sent one character or byte at a time. */
export function iterable<I>(value: I): I {
  const object = Object(value) as object;
  const isText = object instanceof String || types.isUint8Array(object);
  if (!isText && (Symbol.iterator in object || Symbol.asyncIterator in object)) return value;
  throw new TypeError(`the values must be an iterable or async iterable of elements, not ${show(value)}; use put to send one element`);
}

/** Checks an object of options, for which undefined and null mean none. `extra` has the arguments that follow it. */
export function options<O extends object>(value: O | null | undefined, known: readonly (keyof O & string)[], extra: unknown[] = []): Partial<O> {
  noMore(typeof value === "function" ? [value] : extra);
  if (value === undefined || value === null) return {};
  if (value instanceof AbortController) return options({ signal: value.signal } as O, known);
  if (tagOf(value) !== "Object") throw new TypeError(`the options must be an object with any of ${known.join(", ")}, not ${show(value)}`);
  const unknown = Object.keys(value).find((key) => !known.includes(key as never) && value[key as keyof O] !== undefined);
  if (unknown !== undefined) throw new TypeError(`this call has no option ${show(unknown)}; pass only ${known.join(", ")}`);
  return value;
}

/** Checks the arguments that follow a method's last parameter. */
export function noMore(extra: unknown[]): void {
  const given = extra.find((argument) => argument !== undefined);
  if (typeof given === "function") throw new TypeError("a callback here would never run; pass it last, to a method that takes one, such as request, run or process");
  if (given !== undefined) throw new TypeError(`this call would ignore the argument ${show(given)}; remove it`);
}
