/** Imports the default export of a benchmark-only dependency, listed in `bench/package.json`. */
export async function importBenchPackage<T>(name: string): Promise<T> {
  try {
    const { default: main } = (await import(name)) as { readonly default: T };
    return main;
  } catch (error) {
    throw new Error(`${name} is missing: npm ci --prefix bench`, { cause: error });
  }
}
