// Bundled into the package by `lazyBuiltins` in lazy-loading.mjs.

/** Returns a proxy for the class or function that `load` returns, including its properties. */
export function lazyFunction(load) {
  function placeholder() {}
  const proxy = new Proxy(placeholder, {
    get: (_, key) => load()[key],
    apply: (_, self, args) => Reflect.apply(load(), self, args),
    construct: (_, args, target) => Reflect.construct(load(), args, target === proxy ? load() : target),
  });
  return proxy;
}
