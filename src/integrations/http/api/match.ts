/** Finds the route of a URL, and checks its parameters. */

import { describe } from "../../../shared/arguments/describe.ts";
import { stepName } from "../../../work/inputs.ts";
import { ApiError, badRequest } from "./errors.ts";
import { isDotSegment } from "./options.ts";
import type { Route, Target } from "./route.ts";
import { checkShape, type Shape } from "./shapes.ts";

type Parameters = Pick<Target, "type" | "id" | "name">;

const RESERVED_PREFIX = "quorate.";

/** The query parameters that can replace a path segment. Proxies decode and normalize a path, but not its query. */
const EXACT = { id: "exactId", name: "exactName" } as const;
const PLACEHOLDER = "-";

const NO_ROUTE =
  "no such route: see openapi.json, and write a slash in a type or ID as %2F. Under a prefix, taskApi needs the option basePath; behind a proxy that decodes %2F, it needs idsInQuery and ?exactId=";

/** The path is split before it is decoded, so a parameter can contain any character. */
export function matchRoute(routes: readonly Route[], method: string, path: string): [Route, Parameters] {
  let segments = path.split("/");
  const matches = (route: Route): boolean => {
    const parts = route.path.split("/");
    const fits = (part: string, at: number): boolean => (part[0] === "{" ? segments[at] !== "" : segments[at] === part);
    return parts.length === segments.length && parts.every(fits);
  };
  let candidates = routes.filter(matches);
  if (candidates.length === 0) {
    // A proxy may have decoded the slashes of an ID. Only a token for that very task can confirm it, as a callback's does.
    segments = [...segments.slice(0, 3), segments.slice(3, -1).join("%2F"), ...segments.slice(-1)];
    candidates = routes.filter((route) => isCallback(route) && route.method === method && matches(route));
  }
  if (candidates.length === 0) throw new ApiError(404, "NOT_FOUND", NO_ROUTE);
  const route = candidates.find((candidate) => candidate.method === method);
  if (route === undefined) throw methodNotAllowed(candidates.map((candidate) => candidate.method).join(", "));
  const entries = route.path
    .split("/")
    .flatMap((part, at) => (part[0] === "{" ? [[part.slice(1, -1), decode(segments[at] ?? "")]] : []));
  return [route, Object.fromEntries(entries) as Parameters];
}

/** Its token is valid for one task, so it needs no rule on the path. */
function isCallback({ path }: Route): boolean {
  return path.endsWith("/callback");
}

/** Replaces the path's placeholders by the query's values. */
export function withExactValues(route: Route, inPath: Parameters, search: string, idsInQuery: boolean): Parameters {
  const parameters: Record<string, string> = { ...inPath };
  for (const [part, name] of exactParameters(route)) {
    const value = exactValue(search, name);
    if (value === undefined) continue;
    if (!idsInQuery && !isCallback(route))
      throw badRequest(`${name} is not enabled: put the ${part} in the path, or give taskApi the option idsInQuery`);
    if (parameters[part] !== PLACEHOLDER)
      throw badRequest(`${name} is given, but the path has the ${part} ${describe(parameters[part])}: write - there`);
    parameters[part] = value;
  }
  return parameters as Parameters;
}

export function exactParameters({ path }: Route): [part: string, name: string][] {
  return Object.entries(EXACT).filter(([part]) => path.includes(`{${part}}`));
}

/** `URLSearchParams` would replace invalid bytes, and so name a different task. */
function exactValue(search: string, name: string): string | undefined {
  const [pair, another] = search
    .slice(1)
    .split("&")
    .filter((each) => new URLSearchParams(each).has(name));
  if (pair === undefined) return undefined;
  if (another !== undefined) throw badRequest(`${name} is given twice: remove one`);
  const value = pair.replace(/^[^=]*=?/, "");
  if (value === "") throw badRequest(`${name} is empty: give it a value`);
  return decode(value.replaceAll("+", "%20"), name);
}

export function methodNotAllowed(allow: string): ApiError {
  return new ApiError(405, "INVALID_ARGUMENT", `the method is not allowed here: use ${allow}`, { allow });
}

function decode(segment: string, place = "the path"): string {
  // Node reads other bytes as Latin-1, which would name a different task.
  if (/^[!-~]+$/.test(segment)) {
    try {
      return decodeURIComponent(segment);
    } catch {
      // Reported below.
    }
  }
  throw badRequest(`${place} contains ${describe(segment)}: percent-encode it as UTF-8`);
}

export function checkParameters({ name }: Parameters, path: string): void {
  if (path.split("/").some((segment) => isDotSegment(decodeURIComponent(segment))))
    throw badRequest('clients and proxies remove "." and ".." from a path: use another ID or name');
  if (name !== undefined) refuseReserved("the name", stepName(name, "the path", "name"));
}

export function refuseReserved(what: string, value: string | undefined): void {
  if (value?.startsWith(RESERVED_PREFIX) === true)
    throw badRequest(`${what} is ${describe(value)}, but the prefix "${RESERVED_PREFIX}" is reserved: choose another`);
}

export function parseQuery(route: Route, search: string): Record<string, number> {
  const { query: shapes = {}, textQuery = {} } = route;
  const texts = [...Object.keys(textQuery), ...exactParameters(route).map(([, name]) => name)];
  const query: Record<string, number> = {};
  for (const [name, value] of new URLSearchParams(search)) {
    if (texts.includes(name)) continue;
    const shape = Object.hasOwn(shapes, name) ? shapes[name] : undefined;
    const known = [...Object.keys(shapes), ...texts].join(", ");
    if (shape === undefined) throw badRequest(`unknown query parameter ${describe(name)}: this route takes ${known}`);
    if (name in query) throw badRequest(`${name} is given twice: remove one`);
    query[name] = shape.type === "boolean" ? bit(shape, value, name) : wholeNumber(shape, value, name);
  }
  return query;
}

function bit(shape: Shape, word: string, name: string): number {
  checkShape(shape, word === "true" || word === "false" || word, name);
  return Number(word === "true");
}

export function wholeNumber(shape: Shape, digits: string, name: string): number {
  checkShape(shape, /^\d+$/.test(digits) ? Number(digits) : digits, name);
  return Number(digits);
}
