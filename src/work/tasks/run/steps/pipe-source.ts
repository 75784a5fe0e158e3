/** Reads the source of `step.pipe` in a way that can cancel it while it stalls. */

export interface Source {
  next(): Promise<{ readonly done?: boolean | undefined; readonly value?: unknown }>;
  /** Has no effect on a source that has ended. */
  cancel(reason: unknown): Promise<unknown>;
}

interface WebStream {
  getReader(): { read: Source["next"]; cancel: Source["cancel"]; releaseLock(): void };
}

interface NodeStream {
  readonly readableEnded: boolean;
  destroy(): unknown;
}

/** The `return()` of a stream's iterator waits for the pending part, so a stream is cancelled directly. */
export function sourceOf(parts: AsyncIterable<unknown> & Partial<WebStream & NodeStream>): Source {
  if (typeof parts.getReader === "function") {
    const reader = parts.getReader();
    return {
      next: () => reader.read(),
      cancel(reason) {
        const cancelling = reader.cancel(reason);
        reader.releaseLock();
        return cancelling;
      },
    };
  }
  const iterator = parts[Symbol.asyncIterator]();
  let hasEnded = false;
  return {
    async next() {
      const result = await iterator.next();
      hasEnded = result.done === true;
      return result;
    },
    async cancel() {
      if (hasEnded) return;
      if (parts.readableEnded === false) parts.destroy?.();
      await iterator.return?.();
    },
  };
}
