/**
 * A module that is preloaded into the CLI. It makes imports of the Redis client packages from `src/` fail, as they
 * would in a global installation.
 */
import { registerHooks } from "node:module";

const sources = new URL("../../../src/", import.meta.url).href;

registerHooks({
  resolve(specifier, context, next) {
    const isHidden = context.parentURL?.startsWith(sources) === true && /^(@|io)?redis\b/.test(specifier);
    return next(isHidden ? "not-installed" : specifier, context);
  },
});
