/**
 * Loads `pg` so that Next.js deploys it. A standalone or serverless build has only the files that Turbopack has traced.
 *
 * Other bundlers must not see the package, because an ESM bundle that includes it fails at startup. Turbopack evaluates a
 * function's result, which they do not, and it obeys the later of two comments.
 */
import { loadPeer } from "../../../shared/node/peer-dependency.ts";

function packageName(): string {
  return "pg";
}

export async function loadDriver<Module>(): Promise<Module> {
  try {
    const loaded = (await import(
      /* @vite-ignore */ /* webpackIgnore: true */ /* turbopackIgnore: false */ /* turbopackOptional: true */ packageName()
    )) as { default?: unknown };
    return (loaded.default ?? loaded) as Module;
  } catch {
    // It has other ways to find the package, and explains a failure.
    return await loadPeer<Module>(packageName());
  }
}
