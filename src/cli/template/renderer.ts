/**
 * Keeps files that are made of templates as the store says they should be.
 *
 *     something changed ─▶ quiet for a while ─▶ rendered ─▶ another text? ─▶ new file ─▶ checked ─▶ in place ─▶ command
 *          ▲                                                                    │           │                    │
 *          └──────────── tried again, later and later, until it succeeds ◀──────┴───────────┴────────────────────┘
 *
 * Promises: a file has at any time a whole text that its check has passed, or the one it had before; the command runs
 * after the files were replaced, one at a time, and again until it succeeds, if need be by the next process; what was seen last
 * stays while the store cannot be reached.
 *
 * Does not promise that two files are replaced at the same moment, nor that all that a text says is of one revision: each
 * service, key and prefix is.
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

/** A template, and the file that is made of it. */
export interface Output {
  readonly template: Template;
  readonly destination: string;
}

export interface RendererOptions {
  readonly outputs: readonly Output[];
  /** A line of shell that a new file has to pass; `{}` in it is the file's path. Null: none. */
  readonly check: string | null;
  /** A line of shell, run when files were replaced. Null: none. */
  readonly exec: string | null;
  /** How long nothing may have changed before files are written, ms; what never rests is written after ten times that. */
  readonly debounceMs: number;
  /** For the check and the command, each time, ms. */
  readonly timeoutMs: number;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Told of each file that was replaced. */
  readonly onReplaced: (destination: string) => void;
  /** A note for people, without the end of its line. */
  readonly note: (line: string) => void;
}

const MAX_DEBOUNCE_PERIODS = 10;
const [FIRST_RETRY_MS, MAX_RETRY_MS] = [1_000, 60_000];

export class Renderer implements Disposable {
  readonly #options: RendererOptions;
  readonly #sources: Sources;
  readonly #notifier = new Notifier();
  readonly #backoff: Backoff;
  /** Grows with each change of what templates were told. */
  #changes = 0;
  /** The changes that are in the texts that were rendered last. */
  #rendered = 0;
  #failure: { readonly error: unknown } | null = null;
  /** Files were replaced, and the command has not succeeded since; null: who was here before has not been asked. */
  #isReloadPending: boolean | null = null;
  /** What was said last of each file and of the command; the same is not said again. */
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
   * Renders, writes and runs the command once, as soon as all is known.
   * @returns whether all succeeded; false also when `signal` was aborted before
   * @throws what the store refuses
   */
  async once(signal: AbortSignal): Promise<boolean> {
    return (await this.#update(signal)) === "done";
  }

  /** Goes on until `signal` is aborted. @throws what the store refuses */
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

  /** @returns "owed": something failed that may succeed later; "wrong": only a change can mend it */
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

  /** All texts, null for one that cannot be made; null: aborted before all was known. */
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

  /** Whether another process has replaced files, and ended before the command had succeeded. */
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
    // What cannot be taken away lets the next process run it once more.
    if (reason === null) await Promise.allSettled(outputs.map(({ destination }) => clearPendingReload(destination)));
    this.#reportError("command", reason === null ? null : `${exec}: ${reason}; will retry`);
    return reason === null;
  }

  #reportError(subject: string, line: string | null): void {
    if (line === null) {
      this.#lastErrors.delete(subject);
      return;
    }
    if (this.#lastErrors.get(subject) === line) return;
    this.#lastErrors.set(subject, line);
    this.#options.note(line);
  }

  /** Until nothing has changed for a while. */
  async #debounce(signal: AbortSignal): Promise<void> {
    const { debounceMs } = this.#options;
    const deadline = performance.now() + MAX_DEBOUNCE_PERIODS * debounceMs;
    for (let seen = -1; seen !== this.#changes && !signal.aborted; ) {
      seen = this.#changes;
      await delay(Math.max(0, Math.min(debounceMs, deadline - performance.now())), undefined, { signal }).catch(
        () => undefined,
      );
      if (performance.now() >= deadline) return;
    }
  }
}

/** Until something has happened, `ms` have passed, or `signal` is aborted. */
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
