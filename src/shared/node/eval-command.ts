/** The command line that makes `process.execPath` evaluate a script, on each runtime. */
import { describeRuntime, runtime } from "./runtime.ts";

interface Globals {
  readonly Bun?: { readonly main: string };
  readonly Deno?: {
    readonly build: { readonly standalone?: boolean };
    readonly permissions: { querySync(query: { name: string }): { state: string; partial: boolean } };
  };
}

const DENO_PERMISSIONS = ["read", "write", "net", "env", "sys", "run", "ffi"];
/** Where `bun build --compile` puts a program's modules. */
const BUN_EMBEDDED = /^(\/\$bunfs|B:[\\/]~BUN)[\\/]/;

export function evalArguments(script: string, flags: readonly string[], maxHeapMb: number | undefined): string[] {
  const heap = maxHeapMb === undefined ? [] : [`--max-old-space-size=${maxHeapMb}`];
  if (runtime() === "Node") return [...flags, ...heap, "-e", script];
  // By default, Bun exits on an unhandled rejection without the events of an uncaught exception.
  if (runtime() === "Bun") return ["--unhandled-rejections=throw", ...flags, "-e", script];
  // Deno translates `-e` to a script of `node:vm`, in which `import()` fails.
  return ["eval", ...flags, ...heap.map((flag) => `--v8-flags=${flag}`), script];
}

/** Returns why this runtime cannot start such a process, and the remedy, or null if it can. */
export function evalProblem(maxHeapMb: number | undefined): string | null {
  const { Bun, Deno } = globalThis as Globals;
  const name = describeRuntime();
  if (Deno?.build?.standalone === true || BUN_EMBEDDED.test(Bun?.main ?? "")) {
    return `an executable that ${name} has compiled would start itself as the child: run the program without compiling it`;
  }
  if (runtime() === "Bun" && maxHeapMb !== undefined) {
    return `maxHeapMb is ${maxHeapMb}, but ${name} cannot limit its heap: use maxRssMb`;
  }
  if (runtime() !== "Deno") return null;
  const limited = DENO_PERMISSIONS.filter((permission) => {
    const status = Deno?.permissions.querySync({ name: permission });
    return status?.state !== "granted" || status.partial;
  });
  if (limited.length === 0) return null;
  return `${name} gives a child every permission, but this process has limits on ${limited.join(", ")}: run it with --allow-all and no --deny flag`;
}
