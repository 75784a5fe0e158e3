// A run-time helper that `lazyBuiltins` in lazy-loading.mjs bundles into the package.

/**
 * Returns a proxy for the class or function that `load` returns. `load` is not called until the proxy is called or
 * constructed, or one of its properties is read.
 */
export function lazyFunction(load) {
  function placeholder() {}
  const proxy = new Proxy(placeholder, {
    get: (_, key) => load()[key],
    apply: (_, self, args) => Reflect.apply(load(), self, args),
    construct: (_, args, target) => Reflect.construct(load(), args, target === proxy ? load() : target),
  });
  return proxy;
}
