// A run-time helper that `lazyDescriptors` in lazy-loading.mjs bundles into the package.

const TRAPS = ["get", "set", "has", "ownKeys", "getOwnPropertyDescriptor", "defineProperty", "deleteProperty"];

/** Returns an object that takes the properties of `create()` when it is first used. */
export function lazyObject(create) {
  const handler = {};
  for (const trap of TRAPS) {
    handler[trap] = (target, ...args) => {
      Object.defineProperties(target, Object.getOwnPropertyDescriptors(create()));
      for (const name of TRAPS) handler[name] = undefined;
      return Reflect[trap](target, ...args);
    };
  }
  return new Proxy({}, handler);
}
