/** What the files conformance suite needs to know about a storage. */

export interface FilesFixture {
  readonly name: string;
  readonly skip?: string | false;
  /** Where the metadata is stored. Default: an embedded member. */
  readonly store?: "embedded" | "etcd";
  /**
   * Returns the name and arguments of a `quorate/files` function that opens a separate storage for each `label`
   * (letters and digits). The arguments must be JSON-serializable, because child processes open the storage too. Called
   * only inside tests.
   */
  readonly storage: (label: string) => StorageRecipe;
}

export type StorageRecipe = readonly [factory: string, ...args: unknown[]];
