// Makes a bundler plugin fail the build when a rename in the sources would otherwise disable it silently.

/**
 * @param {string} name the plugin's name
 * @param {readonly string[]} expected descriptions of what the plugin must find
 * @param {(found: (description: string) => void) => object} createHooks
 * @returns a plugin for one run of the bundler
 */
export function mustMatch(name, expected, createHooks) {
  const missing = new Set(expected);
  return {
    name,
    ...createHooks((description) => void missing.delete(description)),
    buildEnd(error) {
      if (error || missing.size === 0) return;
      throw new Error(`the ${name} plugin did not find ${[...missing].join(", ")}: update it in scripts/package/`);
    },
  };
}
