/**
 * Loads optional peer dependencies. Package names are passed in variables, so that bundlers do not try to resolve them.
 */
import { join } from "node:path";
import { GrpcStatus, QuorateError } from "../../errors.ts";

let fallbackDirectory: string | null = null;

/**
 * Sets `directory` as the fallback for resolving peer dependencies. A globally installed CLI passes the directory of
 * the current project.
 */
export function searchPeersIn(directory: string): void {
  fallbackDirectory = directory;
}

/**
 * Returns the package's exports: `module.exports` for a CommonJS package.
 * @param alternative a remedy other than installing the package
 * @throws QuorateError `FAILED_PRECONDITION` with the install command
 */
export async function loadPeer<Module>(specifier: string, alternative?: string): Promise<Module> {
  try {
    return (await load(specifier)) as Module;
  } catch (cause) {
    const name = specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/");
    const detail = isMissing(cause) ? "" : ` (${String(cause).split("\n", 1)[0]})`;
    const remedy = `run npm install ${name}${alternative === undefined ? "" : `, or ${alternative}`}`;
    const traced = isMissing(cause)
      ? `. If only a Next.js build lacks it, import "${specifier}" in your code, and list the package in serverExternalPackages`
      : "";
    const message = `cannot load the package ${name}${detail}: ${remedy}${traced}`;
    throw new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message, { cause });
  }
}

async function load(specifier: string): Promise<unknown> {
  try {
    const loaded = (await import(/* webpackIgnore: true */ /* @vite-ignore */ specifier)) as { default?: unknown };
    return loaded.default ?? loaded;
  } catch (error) {
    const { createRequire } = process.getBuiltinModule("node:module");
    // jest runs the CommonJS build in a context that has no import().
    if (codeOf(error).startsWith("ERR_VM_DYNAMIC_IMPORT")) return createRequire(__filename)(specifier) as unknown;
    if (fallbackDirectory === null || !isMissing(error)) throw error;
    return createRequire(join(fallbackDirectory, "package.json"))(specifier) as unknown;
  }
}

function codeOf(error: unknown): string {
  return String((error as { code?: string } | null)?.code);
}

function isMissing(error: unknown): boolean {
  return codeOf(error).endsWith("MODULE_NOT_FOUND");
}
