/** Replays histories against a worker's module. The module gets a client that cannot write, and no worker is started. */

import type { Command } from "commander";
import { Quorate } from "../../api/quorate.ts";
import type { TaskModule } from "../../api/worker-module.ts";
import type { Store } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { clientClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import { ReadOnlyStore, Replayer, type TaskHistory, tasksWithSteps } from "../../work/hosting.ts";
import { asUsageError, createCommandContext, withQuorate } from "../client-options.ts";
import { ExitCode, oneLine, usageError } from "../failure.ts";
import { ProgressLine } from "../format/progress-line.ts";
import { type Terminal, warn } from "../terminal.ts";
import { defineTypes, loadWorkerModule } from "../worker/module.ts";
import { ReplayGroups } from "./groups.ts";
import { historyInFile, historyOf } from "./histories.ts";
import { ProcessGuard } from "./process-guard.ts";

export interface ReplayFlags {
  readonly type?: string;
  readonly concurrency: number;
  readonly timeout: number;
}

const EXIT_DIFFERENT = 3;
const EXIT_INCONCLUSIVE = 4;
const PROGRESS_MS = { live: 200, logged: 5_000 };

interface Candidate {
  readonly workflow: Replayer;
  readonly id: string;
  readonly read: () => TaskHistory | Promise<TaskHistory>;
}

type Workflows = ReadonlyMap<string, Replayer>;

export class DeployCheck {
  readonly #terminal: Terminal;
  readonly #file: string;
  readonly #flags: ReplayFlags;
  readonly #groups = new ReplayGroups();
  readonly #warnings: string[] = [];
  #status: string;

  constructor(terminal: Terminal, file: string, flags: ReplayFlags) {
    this.#terminal = terminal;
    this.#file = file;
    this.#flags = flags;
    this.#status = `waiting for the handlers of ${file}`;
  }

  /** Returns the exit code. */
  async run(command: Command, paths: readonly string[]): Promise<number> {
    const context = createCommandContext(this.#terminal, command);
    using guard = new ProcessGuard(this.#terminal);
    try {
      if (paths.length > 0) await this.#check(guard, null, (workflows) => this.#inFiles(workflows, paths));
      else {
        await withQuorate(this.#terminal, command, {}, ({ q }) =>
          this.#check(guard, q.store, (workflows) => this.#inCluster(workflows, q)),
        );
      }
    } catch (error) {
      throw asUsageError(error);
    }
    for (const warning of this.#warnings) warn(this.#terminal, warning);
    context.print(this.#groups.output);
    const { changed, failed, inconclusive } = this.#groups.counts;
    if (changed + failed > 0) return EXIT_DIFFERENT;
    return inconclusive + guard.uncaughtErrors > 0 ? EXIT_INCONCLUSIVE : ExitCode.ok;
  }

  async #check(
    guard: ProcessGuard,
    source: Store | null,
    find: (workflows: Workflows) => Candidate[] | Promise<Candidate[]>,
  ): Promise<void> {
    using progress = new ProgressLine(this.#terminal);
    using _timer = setInterval(
      () => progress.show(this.#status),
      PROGRESS_MS[progress.isLive ? "live" : "logged"],
    ).unref();
    const store = new ReadOnlyStore({ clock: clientClock(), random: nodeRandom() }, source);
    process.env["QUORATE_REPLAY"] = "1";
    const { module, options } = await loadWorkerModule(this.#file);
    const candidates = await find(
      await this.#define(
        module,
        new Quorate(store, { classes: options.classes ?? {}, hooks: options.hooks ?? {} }),
        store,
      ),
    );
    guard.startWatchdog(this.#flags.timeout);
    const remaining = candidates.values();
    let done = 0;
    const replayRemaining = async (): Promise<void> => {
      for (const candidate of remaining) {
        await this.#replay(candidate, guard);
        this.#status = `replayed ${++done} of ${candidates.length}: ${this.#groups.summary}`;
      }
    };
    this.#status = `replaying ${candidates.length} task(s)`;
    await Promise.all(Array.from({ length: Math.min(this.#flags.concurrency, candidates.length) }, replayRemaining));
    if (store.lastRefusal !== undefined)
      this.#warnings.push(`a request was refused, because ${store.lastRefusal.message}`);
    if (done === 0) this.#warnings.push("no task has steps, so nothing was checked");
  }

  async #define(module: TaskModule, q: Quorate, store: ReadOnlyStore): Promise<Workflows> {
    const file = this.#file;
    const handlers = await (async () => (typeof module === "function" ? await module(q) : module))().catch(
      (error: unknown) => {
        if (store.lastRefusal === undefined) throw error;
        throw usageError(
          `${file} sends a request that a replay refuses while it creates its handlers: skip that if process.env.QUORATE_REPLAY is set (${oneLine(error)})`,
        );
      },
    );
    const workflows = new Map<string, Replayer>();
    for (const defined of defineTypes(q, handlers, file)) {
      const workflow = Replayer.of(defined);
      if (workflow && this.#isSelected(defined.name)) workflows.set(defined.name, workflow);
    }
    if (workflows.size === 0)
      throw usageError(
        `${file} has no handler for --type ${this.#flags.type}: give one of ${Object.keys(handlers).join(", ")}`,
      );
    return workflows;
  }

  #isSelected(type: string): boolean {
    return type === (this.#flags.type ?? type);
  }

  /** Validates every file before the first replay, without keeping them in memory. */
  #inFiles(workflows: Workflows, paths: readonly string[]): Candidate[] {
    return paths.flatMap((path) => {
      const { type, id } = historyInFile(path);
      const workflow = workflows.get(type);
      if (workflow !== undefined) return [{ workflow, id, read: () => historyInFile(path) }];
      if (!this.#isSelected(type)) return [];
      throw usageError(
        `${path} has the task type ${JSON.stringify(type)}, which ${this.#file} lacks: add its handler, or use --type`,
      );
    });
  }

  async #inCluster(workflows: Workflows, q: Quorate): Promise<Candidate[]> {
    const idsOf = (type: string): AsyncGenerator<string> => tasksWithSteps(q.tasks.type(type));
    const candidates: Candidate[] = [];
    for (const [type, workflow] of workflows) {
      const { blocked, waiting, running } = await q.tasks.type(type).length();
      const before = candidates.length;
      for await (const id of idsOf(type)) {
        this.#status = `found ${candidates.push({ workflow, id, read: () => historyOf(q, type, id) })} task(s)`;
      }
      this.#groups.counts.empty += Math.max(0, blocked + waiting + running - (candidates.length - before));
    }
    if (this.#flags.type !== undefined) return candidates;
    try {
      for await (const type of q.tasks.types()) {
        if (workflows.has(type) || (await idsOf(type).next()).done === true) continue;
        this.#warnings.push(
          `the unfinished tasks of ${JSON.stringify(type)} were not checked: ${this.#file} has no handler for them`,
        );
      }
    } catch (error) {
      // A worker's role may be limited to its own types.
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    }
    return candidates;
  }

  async #replay({ workflow, id, read }: Candidate, guard: ProcessGuard): Promise<void> {
    const { type } = workflow;
    const settings = { timeoutMs: this.#flags.timeout, onResume: () => guard.onResume(type, id) };
    try {
      this.#groups.add(await workflow.replay(await read(), settings));
    } catch (error) {
      // The task has ended since it was listed.
      if (hasCode(error, "TASK_UNKNOWN", "TASK_FINISHED")) return;
      if (!hasCode(error, "MALFORMED", "COMPACTED")) throw error;
      this.#groups.add({
        type,
        id,
        verdict: "inconclusive",
        reason: oneLine(error),
        skipped: [],
        unchecked: [],
        wouldRun: [],
      });
    }
  }
}
