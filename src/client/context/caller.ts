/**
 * Keeps a write from being sent after its caller has given up. The code that is about to send asks the caller. An abort
 * signal would also cancel a request in flight, whose response the other callers of a batch still need.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { CallOptions } from "./call-options.ts";

/** The call, or batch of calls, for which a write is made. Cleanup writes have none. */
export interface Caller {
  /** Whether the write must no longer be sent. Once true, it stays true. */
  readonly hasGivenUp: boolean;
  /** Whether other calls may overtake the write. */
  readonly isBackground?: boolean;
  throwIfGivenUp(): void;
}

/** The caller of a write that no call of the application waits for, and whose order among other writes does not matter. */
export const BACKGROUND_CALLER: Caller = { hasGivenUp: false, isBackground: true, throwIfGivenUp: () => undefined };

/** A symbol, so that it is not a public option, and stores that do not know it ignore it. */
export const CALLER: unique symbol = Symbol("caller");

export interface WriteOptions extends CallOptions {
  readonly [CALLER]?: Caller | undefined;
}

export function callerOf(options: WriteOptions | undefined): Caller | undefined {
  return options?.[CALLER];
}

/** A write had no effect and never will, because a caller gave up. A batch is sent again without that caller's part. */
export class WithdrawnError extends QuorateError {
  constructor() {
    super("ABORTED", GrpcStatus.cancelled, "the write was not sent, because its call timed out or was aborted");
  }
}

/** The caller of a batch. It has given up as soon as the caller of any part has. */
export class BatchCaller implements Caller {
  readonly #parts: readonly { readonly caller: Caller | undefined }[];

  constructor(parts: readonly { readonly caller: Caller | undefined }[]) {
    this.#parts = parts;
  }

  get isBackground(): boolean {
    return this.#parts.every(({ caller }) => caller?.isBackground);
  }

  get hasGivenUp(): boolean {
    return this.#parts.some(({ caller }) => caller?.hasGivenUp === true);
  }

  throwIfGivenUp(): void {
    if (this.hasGivenUp) throw new WithdrawnError();
  }
}

/** Returns the parts of a batch whose callers still wait, and passes each other part to `drop` with its caller's error. */
export function stillWanted<Part extends { readonly caller: Caller | undefined }>(
  parts: readonly Part[],
  drop: (part: Part, reason: unknown) => void,
): Part[] {
  return parts.filter((part) => {
    try {
      part.caller?.throwIfGivenUp();
      return true;
    } catch (reason) {
      drop(part, reason);
      return false;
    }
  });
}
