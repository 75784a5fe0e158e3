/** `task.patched` and `task.hasStep`. The first answer for each name is stored, so that every later run takes its branch. */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { decodeItem, PATHS, type Step, stepName } from "../../format/steps/step-format.ts";
import type { Replay } from "../replay.ts";
import type { StepCalls } from "../run-parts.ts";

export interface GuardRunner extends Pick<StepCalls, "parts" | "mark" | "refuseInStep" | "onError"> {
  readonly replay: Pick<Replay, "isBehind" | "unreached">;
}

const MAX_GUARDS = 1_000;

export class DeployGuards {
  readonly #runner: GuardRunner;
  /** By the path of the marker. */
  readonly #answers = new Map<ByteString, boolean>();

  constructor(runner: GuardRunner) {
    this.#runner = runner;
  }

  /** @param lacksCleanups whether an earlier run has registered a cleanup that this one has not reached */
  patched(name: string, lacksCleanups: boolean): boolean {
    const { replay } = this.#runner;
    const isNew = (): boolean => !replay.isBehind && replay.unreached.length === 0 && !lacksCleanups;
    return this.#answer("patched", name, PATHS.patch, isNew);
  }

  hasStep(name: string): boolean {
    return this.#answer("hasStep", name, PATHS.hasStep, () => {
      const { data } = this.#runner.parts.log;
      const infix = `:${encodeURIComponent(name)}:`;
      for (const [path, value] of data) {
        if (!path.startsWith(PATHS.steps) || !path.includes(infix)) continue;
        const step = decodeItem<Step>(path, value);
        const isDiscarded = step.state === "reset" && step.startedIn !== step.generation;
        if (step.name === name && !isDiscarded) return true;
      }
      return false;
    });
  }

  #answer(method: string, name: string, pathOf: (name: string) => ByteString, decide: () => boolean): boolean {
    const runner = this.#runner;
    runner.refuseInStep(method);
    const path = pathOf(stepName(name, `task.${method}`, "name"));
    const known = this.#answers.get(path);
    if (known !== undefined) return known;
    if (this.#answers.size >= MAX_GUARDS) {
      const error = invalidArgument(
        `task.${method}: ${JSON.stringify(name)} exceeds the limit of ${MAX_GUARDS} patches and hasStep names; use one fixed name for each change`,
      );
      runner.onError(error);
      throw error;
    }
    const stored = runner.parts.log.data.get(path);
    const answer = stored === undefined ? decide() : stored === "true";
    if (stored === undefined) runner.mark(path, String(answer));
    this.#answers.set(path, answer);
    return answer;
  }
}
