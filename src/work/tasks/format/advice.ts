/**
 * Words an error's remedy for its reader: as a call, a command or a button. A message is built again from its parts,
 * because IDs and step names can contain any text.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import type { StepIdentity } from "./steps/step-format.ts";

export type NamedStep = Pick<StepIdentity, "name" | "occurrence" | "kind">;

export type Remedy = {
  readonly id: string;
  /** Default: the type of the call that has failed. */
  readonly type?: string;
} & (
  | { readonly action: "retry" | "keepSteps" | "remove" | "cancel" | "cancelKeepingSteps" }
  | { readonly action: "keepCheckpoint" | "dropCheckpoint"; readonly keepSteps?: boolean | undefined }
  /** Without `from`, the reader chooses the step. */
  | { readonly action: "retryFrom"; readonly from?: NamedStep }
  | { readonly action: "rewind"; readonly from: NamedStep }
);

export interface Wording {
  /** Follows the word "use". */
  readonly remedy: (remedy: Remedy) => string;
  /** Tells this step from the others of its name. */
  readonly selector: (step: NamedStep) => string;
}

export type Advice = (say: Wording) => string;

export const AS_CODE: Wording = {
  selector: ({ name, occurrence, kind }) => JSON.stringify({ name, occurrence, kind }),
  remedy: (remedy) => {
    switch (remedy.action) {
      case "keepSteps":
        return "retry({ keepSteps: true })";
      case "keepCheckpoint":
      case "dropCheckpoint":
        return `retry({ ${remedy.keepSteps ? "keepSteps: true, " : ""}keepCheckpoint: ${remedy.action === "keepCheckpoint"} })`;
      case "cancelKeepingSteps":
        return "cancel({ keepSteps: true })";
      case "retryFrom":
        return remedy.from ? `retry({ from: ${AS_CODE.selector(remedy.from)} })` : "retry({ from })";
      case "rewind":
        return `rewind({ from: ${AS_CODE.selector(remedy.from)}, includeFailed: true, messages })`;
      default:
        return `${remedy.action}()`;
    }
  },
};

const advice = new WeakMap<Error, Advice>();

/** Gives an error the message that the CLI and the dashboard show instead of its own. */
export function withAdvice(error: QuorateError, message: Advice): QuorateError {
  advice.set(error, message);
  return error;
}

/** Returns the error for an operator's call that the task's state rules out. */
export function refusal(message: Advice): QuorateError {
  return withAdvice(new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, message(AS_CODE)), message);
}

export function messageIn(say: Wording, error: Error): string {
  return (say === AS_CODE ? undefined : advice.get(error)?.(say)) ?? error.message;
}

/** Returns an error without advice unchanged. */
export function reworded(say: Wording, error: unknown): unknown {
  if (!(error instanceof QuorateError) || !advice.has(error)) return error;
  return new QuorateError(error.code, error.status, messageIn(say, error));
}
