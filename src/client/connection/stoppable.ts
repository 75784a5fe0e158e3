/**
 * Creates an async generator that `return()` can stop even while it is waiting. A plain generator handles `return()`
 * only after its next value, which may never come. Destroying a stream that wraps a watch would then leave the watch
 * open and keep the process alive.
 *
 * @param create creates the underlying generator, which must end when the given signal is aborted
 */
export function stoppable<T>(
  signal: AbortSignal | undefined,
  create: (signal: AbortSignal) => AsyncGenerator<T, void, undefined>,
): AsyncGenerator<T, void, undefined> {
  const controller = new AbortController();
  const generator = create(signal === undefined ? controller.signal : AbortSignal.any([signal, controller.signal]));
  const originalReturn = generator.return.bind(generator);
  generator.return = (value) => {
    controller.abort();
    return originalReturn(value);
  };
  return generator;
}
