/**
 * A generator that ends with `return` also while it waits. A plain one hears of that only with the next value, which may
 * never come: a stream that is made of a watch and then destroyed would leave the watch open, and the process with it.
 *
 * @param begin makes it, to end with the signal it is given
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
