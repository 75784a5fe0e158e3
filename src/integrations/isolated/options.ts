/** The arguments of `isolated`. */
import { totalmem } from "node:os";
import { isAbsolute } from "node:path";
import { pathToFileURL } from "node:url";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { badValue, checkOptions, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { evalProblem } from "../../shared/node/eval-command.ts";
import { MIB } from "./protocol.ts";

/** Options of `isolated`. */
export interface IsolatedOptions {
  /** What calls the handler: a task worker, a step, or the `process()` of a queue or consumer group. Default `"task"`. */
  readonly kind?: "task" | "step" | "message";
  /** The limit of a child's JavaScript heap, in MiB. It does not cover buffers, and is refused on Bun. Default: the runtime's. */
  readonly maxHeapMb?: number;
  /** The limit of a child's resident memory in MiB, checked every 50 ms. Default: half of the machine's or container's. */
  readonly maxRssMb?: number;
  /** The number of calls after which a child is replaced. Default 10,000. */
  readonly maxTasks?: number;
  /** The most children at once. Further calls wait. Default 32. */
  readonly maxProcesses?: number;
  /** How long a handler may continue after its signal is aborted. Default 1,000. */
  readonly killAfterMs?: number;
  /** How long a child may take to load the module. Default 30,000. */
  readonly loadTimeoutMs?: number;
  /**
   * The runtime's flags for a child. Default: those of this process that affect loading, warnings and certificates.
   *
   * Those are `--import`, `--require`, `--loader`, `--conditions`, `--preserve-symlinks`, `--enable-source-maps`,
   * `--no-warnings`, `--no-deprecation`, `--disable-warning`, the `--use-*-ca` flags, and the switches for `strip-types`,
   * `transform-types`, `require-module` and `detect-module`. Bun adds `--preload`, `--define`, `--tsconfig-override`,
   * `--install`, `--no-install` and `--no-env-file`. Deno does not reveal its flags, so a child inherits none, and this
   * option takes those of `deno eval`.
   */
  readonly execArgv?: readonly string[];
}

export interface Settings extends Required<Omit<IsolatedOptions, "maxHeapMb">> {
  readonly url: string;
  readonly maxHeapMb: number | undefined;
}

export const MAX_TIMER_MS: number = 2 ** 31 - 1;
export const DEFAULT_MAX_PROCESSES = 32;

const OPTIONS: Spec<IsolatedOptions> = {
  kind: is.oneOf("task", "step", "message"),
  maxHeapMb: is.integer(16),
  maxRssMb: is.orInfinity(is.integer(64)),
  maxTasks: is.orInfinity(is.integer(1)),
  maxProcesses: is.orInfinity(is.integer(1)),
  killAfterMs: is.number(0, MAX_TIMER_MS),
  loadTimeoutMs: is.number(1, MAX_TIMER_MS),
  execArgv: is.arrayOf(is.nonEmptyText),
  [STRICT]: true,
};

const FLAG_WITH_VALUE = /^(-r|-C|--(require|import|(experimental-)?loader|conditions|disable-warning))(=|$)/;
const SWITCH =
  /^--(no-)?(experimental-)?((strip|transform)-types|(require|detect)-module|enable-source-maps|preserve-symlinks|warnings|deprecation|use-\w+-ca)$/;
const BUN_FLAG_WITH_VALUE = /^--(preload|define|tsconfig-override|install)(=|$)/;
const BUN_SWITCH = /^--no-(install|env-file)$/;

export function settingsOf(module: URL | string, given: IsolatedOptions | undefined): Settings {
  const options = checkOptions("isolated", given, OPTIONS);
  const problem = evalProblem(options.maxHeapMb);
  if (problem !== null) throw new QuorateError("CONFIG", GrpcStatus.invalidArgument, `isolated: ${problem}`);
  const memory = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
  return {
    url: urlOf(module),
    kind: options.kind ?? "task",
    maxHeapMb: options.maxHeapMb,
    maxRssMb: options.maxRssMb ?? Math.floor(memory / 2 / MIB),
    maxTasks: options.maxTasks ?? 10_000,
    maxProcesses: options.maxProcesses ?? DEFAULT_MAX_PROCESSES,
    killAfterMs: options.killAfterMs ?? 1_000,
    loadTimeoutMs: options.loadTimeoutMs ?? 30_000,
    execArgv: options.execArgv ?? inheritedFlags(process.execArgv),
  };
}

function urlOf(module: URL | string): string {
  if (typeof module === "string" && isAbsolute(module)) return pathToFileURL(module).href;
  const url = URL.parse(String(module));
  if (url?.protocol === "file:") return url.href;
  const remedy = 'give a file URL or an absolute path, such as new URL("./handler.js", import.meta.url)';
  throw badValue(module, "isolated", "moduleUrl", remedy);
}

/** Flags such as `--inspect`, `--watch` and `--eval` would break a child. */
function inheritedFlags(flags: readonly string[]): string[] {
  return flags.flatMap((flag, at) => {
    if (FLAG_WITH_VALUE.test(flag) || BUN_FLAG_WITH_VALUE.test(flag))
      return flag.includes("=") ? [flag] : flags.slice(at, at + 2);
    return SWITCH.test(flag) || BUN_SWITCH.test(flag) ? [flag] : [];
  });
}
