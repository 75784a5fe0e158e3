/**
 * Keeps files rendered from templates up to date with the store.
 *
 *     change ─▶ debounce ─▶ render ─▶ if different: write temporary file ─▶ check ─▶ rename ─▶ reload command
 *
 * If the write, the check or the command fails, it is retried with exponential backoff until it succeeds.
 *
 * Guarantees:
 * - A file always has either its previous contents or complete new contents that passed the check.
 * - The command runs after the files are replaced, and never concurrently with itself. It is retried until it succeeds,
 *   by the next process if necessary.
 * - While the store is unreachable, the files keep the last known state.
 *
 * Several files are not replaced atomically, and one file may combine data from different revisions. Each service, key
 * and prefix is read at a single revision.
 */
import { setTimeout as delay } from "node:timers/promises";
import { Backoff } from "../../client/connection/backoff.ts";
import { Notifier } from "../../client/discovery/registry/notifier.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import { oneLine } from "../failure.ts";
import { updateFile } from "../replace-file.ts";
import type { Library } from "./backend.ts";
import type { Template } from "./compile.ts";
import { createTemplateFunctions } from "./functions.ts";
import { clearPendingReload, isReloadPending, markReloadPending } from "./pending-reload.ts";
import { runShell, shellQuote } from "./shell-command.ts";
import { Sources } from "./sources.ts";

/** A template and the file that it is rendered to. */
export interface Output {
  readonly template: Template;
  readonly destination: string;
}

export interface RendererOptions {
  readonly outputs: readonly Output[];
  /** A shell command that validates a new file, or null for no check. `{}` is replaced with the file's path. */
  readonly check: string | null;
  /** A shell command to run after files are replaced, or null for none. */
  readonly exec: string | null;
  /**
   * Files are written after this long without a change. If changes continue, they are written after ten times this
   * long.
   */
  readonly debounceMs: number;
  /** The timeout for each run of `check` or `exec`. */
  readonly timeoutMs: number;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Called for each file that was replaced. */
  readonly onReplaced: (destination: string) => void;
  /** Prints a message for the user. `line` has no trailing newline. */
  readonly note: (line: string) => void;
}

const MAX_DEBOUNCE_PERIODS = 10;
const [FIRST_RETRY_MS, MAX_RETRY_MS] = [1_000, 60_000];

export class Renderer implements Disposable {
  readonly #options: RendererOptions;
  readonly #sources: Sources;
  readonly #notifier = new Notifier();
  readonly #backoff: Backoff;
  /** Incremented whenever data that the templates use changes. */
  #changes = 0;
  /** The value of `#changes` at the last complete render. */
  #rendered = 0;
  #failure: { readonly error: unknown } | null = null;
  /**
   * True if files were replaced and the command has not succeeded since. Null until the markers of a previous process
   * have been checked.
   */
  #isReloadPending: boolean | null = null;
  /** The last error printed for each template, for each file and for the reload command. Used to suppress repeats. */
  readonly #lastErrors = new Map<string, string>();
  /** Notes about the instances that the last rendering skipped. */
  #skipped: ReadonlySet<string> = new Set();

  constructor(q: Library, options: RendererOptions) {
    this.#options = options;
    this.#backoff = new Backoff(nodeRandom(), FIRST_RETRY_MS, MAX_RETRY_MS);
    this.#sources = new Sources(q, {
      changed: () => this.#onChange(),
      failed: (error) => {
        this.#failure ??= { error };
        this.#onChange();
      },
    });
  }

  /**
   * Waits until all data is loaded, then renders, writes and runs the command once.
   * @returns true if every step succeeded; false if one failed or `signal` was aborted first
   * @throws the store's error if it rejects a watch
   */
  async once(signal: AbortSignal): Promise<boolean> {
    return (await this.#update(signal)) === "done";
  }

  /**
   * Keeps the files up to date until `signal` is aborted.
   * @throws the store's error if it rejects a watch
   */
  async forever(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const outcome = await this.#update(signal);
      if (outcome === "done") this.#backoff.reset();
      if (this.#changes === this.#rendered) {
        await waitForEvent(this.#notifier.next, signal, outcome === "retry" ? this.#backoff.next() : null);
      }
      await this.#debounce(signal);
    }
  }

  [Symbol.dispose](): void {
    this.#sources[Symbol.dispose]();
  }

  #onChange(): void {
    this.#changes++;
    this.#notifier.notifyAll();
  }

  /**
   * @returns "retry" after a failure that may be temporary, or if `signal` is aborted; "invalid" if a template failed
   * to render, which only a change in the data can fix; otherwise "done"
   */
  async #update(signal: AbortSignal): Promise<"done" | "retry" | "invalid"> {
    const texts = await this.#render(signal);
    if (texts === null) return "retry";
    this.#isReloadPending ??= await this.#hasReloadMarker();
    let needsRetry = false;
    let hasRenderError = false;
    for (const [{ destination }, text] of texts) {
      if (text === null) hasRenderError = true;
      else if (!(await this.#write(destination, text))) needsRetry = true;
    }
    if (this.#isReloadPending && !(await this.#runReloadCommand())) needsRetry = true;
    return needsRetry ? "retry" : hasRenderError ? "invalid" : "done";
  }

  /**
   * Renders all templates once their data is loaded. A template that fails maps to null. Returns null if `signal` is
   * aborted first.
   */
  async #render(signal: AbortSignal): Promise<ReadonlyMap<Output, string | null> | null> {
    for (;;) {
      if (this.#failure !== null) throw this.#failure.error;
      if (signal.aborted) return null;
      const next = this.#notifier.next;
      this.#sources.beginRender();
      const skipped = new Set<string>();
      const functions = createTemplateFunctions(this.#sources, this.#options.env, (line) => skipped.add(line));
      const texts = new Map<Output, string | null>();
      const errors = new Map<string, string>();
      for (const output of this.#options.outputs) {
        try {
          texts.set(output, output.template.render(functions));
        } catch (error) {
          texts.set(output, null);
          errors.set(output.destination, oneLine(error));
        }
      }
      if (this.#sources.isComplete) {
        this.#sources.dropUnused();
        this.#rendered = this.#changes;
        for (const line of skipped) if (!this.#skipped.has(line)) this.#options.note(line);
        this.#skipped = skipped;
        for (const { destination } of this.#options.outputs) {
          const error = errors.get(destination);
          this.#reportError(
            `template of ${destination}`,
            error === undefined ? null : `${error}; ${destination} is unchanged`,
          );
        }
        return texts;
      }
      await waitForEvent(next, signal);
    }
  }

  async #write(destination: string, text: string): Promise<boolean> {
    const { check, exec, env, timeoutMs } = this.#options;
    const verify = async (temporary: string): Promise<void> => {
      const reason =
        check === null ? null : await runShell(check.replaceAll("{}", shellQuote(temporary)), { env, timeoutMs });
      if (reason !== null) throw new Error(`--check rejected the rendered file (${reason})`);
      if (exec !== null) await markReloadPending(destination);
    };
    try {
      if (await updateFile(destination, text, verify)) {
        this.#isReloadPending = exec !== null;
        this.#options.onReplaced(destination);
      }
      this.#reportError(destination, null);
      return true;
    } catch (error) {
      this.#reportError(destination, `${oneLine(error)}; ${destination} is unchanged`);
      return false;
    }
  }

  /** Returns true if a previous process replaced files and exited before the command succeeded. */
  async #hasReloadMarker(): Promise<boolean> {
    const { exec, outputs } = this.#options;
    if (exec === null) return false;
    return (await Promise.all(outputs.map(({ destination }) => isReloadPending(destination)))).includes(true);
  }

  async #runReloadCommand(): Promise<boolean> {
    const { exec, env, outputs, timeoutMs } = this.#options;
    if (exec === null) return true;
    const reason = await runShell(exec, { env, timeoutMs }).catch(oneLine);
    this.#isReloadPending = reason !== null;
    // If a marker cannot be removed, the next process merely runs the command once more.
    if (reason === null) await Promise.allSettled(outputs.map(({ destination }) => clearPendingReload(destination)));
    this.#reportError("command", reason === null ? null : `${exec}: ${reason}; will retry`);
    return reason === null;
  }

  /** Prints `line` unless it repeats the last error for `subject`. Null clears that error. */
  #reportError(subject: string, line: string | null): void {
    if (line === null) {
      this.#lastErrors.delete(subject);
      return;
    }
    if (this.#lastErrors.get(subject) === line) return;
    this.#lastErrors.set(subject, line);
    this.#options.note(line);
  }

  /** Waits until there has been no change for `debounceMs`, but at most `MAX_DEBOUNCE_PERIODS` times that long. */
  async #debounce(signal: AbortSignal): Promise<void> {
    const { debounceMs } = this.#options;
    const deadline = performance.now() + MAX_DEBOUNCE_PERIODS * debounceMs;
    for (let seen = -1; seen !== this.#changes && !signal.aborted;) {
      seen = this.#changes;
      await delay(Math.max(0, Math.min(debounceMs, deadline - performance.now())), undefined, { signal }).catch(
        () => undefined,
      );
      if (performance.now() >= deadline) return;
    }
  }
}

/** Waits until `event` resolves, `ms` have passed, or `signal` is aborted. */
async function waitForEvent(event: Promise<void>, signal: AbortSignal, ms: number | null = null): Promise<void> {
  const finished = new AbortController();
  const combinedSignal = AbortSignal.any([signal, finished.signal]);
  try {
    const aborted = new Promise<void>((resolve) =>
      combinedSignal.addEventListener("abort", () => resolve(), { once: true }),
    );
    const timeouts = ms === null ? [] : [delay(ms, undefined, { signal: combinedSignal }).catch(() => undefined)];
    if (!signal.aborted) await Promise.race([event, aborted, ...timeouts]);
  } finally {
    finished.abort();
  }
}
