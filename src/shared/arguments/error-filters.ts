/**
 * What the stored copy of an error may hold, whether it was thrown or returned. The errors of HTTP and database clients
 * reference requests, connections and rows, so the rules for other values would store credentials.
 */

import { tagOf } from "./describe.ts";

export const RESPONSE_FIELD: RegExp = /^(status(Code|Text|Message)?|ok|code|type|message|data|body|headers|error)$/;
export const REQUEST_FIELD: RegExp =
  /^_?(config|options|request|req|client|connection|socket|agent)$|^request(Body|Headers|Options)/;
export const CREDENTIAL: RegExp =
  /^auth$|authorization|cookie|passw|secret|credential|signature|token$|(api|access|private)[-_]?key/i;
const RESPONSE_HEADER = /^(content-type|retry-after(-ms)?)$|rate-?limit|request-?id|should-retry/i;
const SUSPECT_HEADER = /auth(?!enticate)|session|token|jwt|[cx]srf|key$/i;
/** AWS repeats these parts of a request in its errors. */
const ECHOED_CREDENTIAL = /^(Token-\d+|AWSAccessKeyId|SignatureProvided|CanonicalRequest(Bytes)?)$/;
const URL_WITH_PASSWORD = /^[a-z][\w+.-]*:\/\/[^/@:]*:[^/@]*@/i;
const API_KEY_PARAMETER = /^((api[-_]?)?key|access_token|password)$/i;
const WITHHELD = "[withheld]";

/** Whether no copy has a field of this name, because it may hold credentials. */
export function isWithheld(name: string): boolean {
  return REQUEST_FIELD.test(name) || CREDENTIAL.test(name);
}

export function holdsCredential(name: string, text: string, isSuspect: boolean): boolean {
  if (ECHOED_CREDENTIAL.test(name) || URL_WITH_PASSWORD.test(text)) return true;
  const parameters = /^https?:\/\//i.test(text)
    ? Array.from(text.matchAll(/[?&]([\w-]+)=/g), ([, each = ""]) => each)
    : [];
  return parameters.some((each) => API_KEY_PARAMETER.test(each) || (isSuspect && CREDENTIAL.test(each)));
}

/** Raw headers, and the login command of a Redis client, have their credentials in arrays. */
export function isCredentialList(name: string, value: object): boolean {
  if (Array.isArray(value)) return isHeaders(name) && value.flat().some((each) => CREDENTIAL.test(String(each)));
  return name === "command" && /^(auth|hello)$/i.test(String(Reflect.get(value, "name")));
}

export function isHeaders(name: string): boolean {
  return /headers$/i.test(name);
}

export function keepsHeader(name: string): boolean {
  return RESPONSE_HEADER.test(name) || !SUSPECT_HEADER.test(name);
}

/**
 * Whether an instance in an array of this name is kept although it loses every field. Loggers read the `errors` of any
 * error, so one such item must not lose the list. A collection would seem empty.
 */
export function keepsEmptyItem(listName: string, item: object): boolean {
  return listName === "errors" && !(Symbol.iterator in item);
}

/** Returns the string or number that an instance such as a decimal gives as its JSON. A URL may hold a credential. */
export function scalarJsonOf(value: object): string | number | undefined {
  try {
    const { toJSON } = value as { readonly toJSON?: unknown };
    if (typeof toJSON !== "function" || tagOf(value) === "URL" || ArrayBuffer.isView(value)) return undefined;
    const json: unknown = toJSON.call(value, "");
    return typeof json === "string" || Number.isFinite(json) ? (json as string | number) : undefined;
  } catch {
    return undefined;
  }
}

/** Whether JSON data has a credential at any depth, by its text or by the name of its field. */
export function hasCredential(name: string, json: unknown): boolean {
  if (typeof json === "string") return holdsCredential(name, json, true);
  if (typeof json !== "object" || json === null) return false;
  const isSuspect = ([key, field]: [string, unknown]): boolean =>
    field !== null && (CREDENTIAL.test(key) || hasCredential(key, field));
  return isCredentialList(name, json) || Object.entries(json).some(isSuspect);
}

/** A replacer for `JSON.stringify` that hides the requests and credentials in JSON data. */
export function withholdCredentials(name: string, json: unknown): unknown {
  if (json === null) return null;
  if (isWithheld(name)) return WITHHELD;
  if (typeof json === "string") return holdsCredential(name, json, true) ? WITHHELD : json;
  if (typeof json !== "object") return json;
  if (isCredentialList(name, json)) return WITHHELD;
  if (!isHeaders(name) || Array.isArray(json)) return json;
  return Object.fromEntries(Object.entries(json).map(([key, value]) => [key, keepsHeader(key) ? value : WITHHELD]));
}
