// The codec json, in which all languages read the values of queues, onces and maps (rules K10 and K17).

import { isUtf8 } from "node:buffer";
import { types } from "node:util";
import * as check from "./check.js";
import { CoorddError } from "./errors.js";

export const MAX_VALUE_BYTES = 65_536;

/** Matches the strings and numbers in valid JSON. */
const LITERALS = /"(?:[^"\\]|\\.)*"|\d[\d.eE+-]*/g;

/** Matches an access to a private field, even if TypeScript, Babel or esbuild has compiled it, but not a call of a private method. */
const PRIVATE_FIELD = /\bthis\.#[\w$]+(?![\w$(])|PrivateFieldGet\)?\(this, [\w$]+, "f"|_classPrivateFieldInitSpec\(this|__privateGet\(this/;

const { rawJSON } = JSON as unknown as { rawJSON: (text: string) => unknown };

/** A stored value is not JSON, or JavaScript cannot represent it. */
export class Undecodable extends CoorddError {}

/** Returns the JSON of a value in base64. */
export function encode(what: string, value: unknown): string {
  return base64Of(stringify(what, value, MAX_VALUE_BYTES));
}

/** Refuses the parts of a value that JSON would silently change, or that other languages could not read. */
export function stringify(what: string, value: unknown, maxBytes: number): string {
  function checkPart(this: Record<string, unknown>, key: string, part: unknown): unknown {
    const problem = key.isWellFormed() ? problemOf(part, this, key) : "a key with a lone surrogate; call toWellFormed()";
    if (problem) throw new TypeError(`${what}${key && ` at ${check.show(key)}`} cannot be stored as JSON, because it contains ${problem}`);
    // JavaScript pads a large number with zeros, which other languages would read as a different integer.
    return typeof part === "number" && Math.abs(part) > Number.MAX_SAFE_INTEGER && !isExact(String(Math.abs(part))) ? rawJSON(part.toExponential()) : part;
  }
  const json = JSON.stringify(value, checkPart) as string | undefined;
  if (json === undefined) throw new TypeError(`${what} must be a JSON value, not ${check.show(value)}`);
  return check.text(what, json, maxBytes);
}

/** Describes what JSON would lose of `holder[key]`, and how to avoid that. `part` is the result of its `toJSON` method, if it has one. */
function problemOf(part: unknown, holder: Record<string, unknown>, key: string): string | false {
  switch (typeof part) {
    case "string":
      return !part.isWellFormed() && "a lone surrogate; call toWellFormed()";
    case "number":
      return !Number.isFinite(part) && `${part}; use null or a string`;
    case "bigint":
    case "symbol":
      return `a ${typeof part}; convert it with String()`;
    case "undefined":
      return Array.isArray(holder) && "undefined in an array; use null";
    case "function": // an instance's functions are its bound methods
      return (Array.isArray(holder) || classesOf(holder).length === 0) && "a function; pass its result";
    case "object":
      return part === null ? types.isDate(holder[key]) && "an invalid Date; use null" : problemOfObject(part);
    default:
      return false;
  }
}

/** JSON contains only an array's elements, and an object's own enumerable properties. */
function problemOfObject(object: object): string | false {
  if (Array.isArray(object)) return Object.keys(object).length > object.length && "an array with named properties; use an object, or [...array]";
  const tag = check.tagOf(object);
  if (tag !== "Object") return `an object of type ${tag}; ${adviceFor(object)}`;
  const hasGetters = (prototype: object): boolean => Object.values(Object.getOwnPropertyDescriptors(prototype)).some((property) => "get" in property);
  const hidden = classesOf(object).find((prototype) => hasPrivateFields(prototype) || (Object.keys(object).length === 0 && hasGetters(prototype)));
  return hidden !== undefined && `an instance of ${hidden.constructor.name} with private state; add a toJSON method, or copy its data to a plain object`;
}

function adviceFor(object: object): string {
  if (types.isPromise(object)) return "await it";
  if (types.isBoxedPrimitive(object)) return "call valueOf()";
  if (Symbol.iterator in object) return "convert it with Array.from()";
  return "copy its content to a string or a plain object";
}

/** Returns the prototypes that declare an object's classes. This excludes Object.prototype, of which each realm has its own. */
function classesOf(object: object): object[] {
  const prototype = Object.getPrototypeOf(object) as object | null;
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return [];
  return Object.hasOwn(prototype, "constructor") ? [prototype, ...classesOf(prototype)] : classesOf(prototype);
}

const privateFields = new WeakMap<object, boolean>();

/** Private fields have no reflection, so only the source of a class shows them. */
function hasPrivateFields(prototype: object): boolean {
  return privateFields.getOrInsertComputed(prototype, () => PRIVATE_FIELD.test(Function.prototype.toString.call(prototype.constructor)));
}

/** Reports whether an unsigned JSON number keeps its value in JavaScript. An integer must also keep its digits when it is printed. */
function isExact(literal: string): boolean {
  const number = Number(literal);
  return Number.isFinite(number) && (/\D/.test(literal) || (String(number) === literal && BigInt(number) === BigInt(literal)));
}

/** Reports whether parsing might have rounded a number. This is much faster than scanning long strings for digits. */
function hasLargeNumber(value: unknown): boolean {
  for (const parts = [value]; parts.length > 0; ) {
    const part = parts.pop();
    if (typeof part === "number" && Math.abs(part) > Number.MAX_SAFE_INTEGER) return true;
    if (typeof part === "object" && part !== null) for (const inner of Array.isArray(part) ? part : Object.values(part)) parts.push(inner);
  }
  return false;
}

export function base64Of(text: string): string {
  return Buffer.from(text).toString("base64");
}

/** Returns the text, or throws an Undecodable. `advice` says how to get rid of the stored data. */
export function textOf(what: string, base64: string, advice: string): string {
  const bytes = Buffer.from(base64, "base64");
  if (!isUtf8(bytes)) throw new Undecodable(`${what} is not UTF-8; ${advice}`);
  return bytes.toString();
}

/** Returns the value, or throws an Undecodable. */
export function decode(what: string, base64: string, advice: string): unknown {
  const json = textOf(what, base64, advice);
  let value: unknown;
  try {
    value = JSON.parse(json);
  } catch (cause) {
    throw new Undecodable(`${what} is not JSON; ${advice}`, { cause });
  }
  const rounded = hasLargeNumber(value) && json.match(LITERALS)?.find((literal) => !literal.startsWith('"') && !isExact(literal));
  if (rounded) throw new Undecodable(`${what} contains the number ${rounded}, which JavaScript would round, so write it as a string; ${advice}`);
  return value;
}
