/** Identifies the JavaScript runtime. Bun and Deno also report a version of Node, so that one does not tell. */

export type Runtime = "Node" | "Bun" | "Deno";

export function runtime(): Runtime {
  if (process.versions["bun"] !== undefined) return "Bun";
  return process.versions["deno"] === undefined ? "Node" : "Deno";
}

/** Returns the name and version for a message, such as `Bun 1.5.0`. */
export function describeRuntime(): string {
  return `${runtime()} ${process.versions[runtime().toLowerCase()]}`;
}
