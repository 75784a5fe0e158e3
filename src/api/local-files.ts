import type { Store } from "../client/connection/store.ts";
import { setDefaultStorage } from "../client/files/default-storage.ts";
import type { FileStorage } from "../client/files/storage.ts";

/** Makes the `files` subdirectory of the data directory the default storage of `q.files`. */
export function storeFilesIn(dataDir: string, store: Store): void {
  let storage: Promise<FileStorage> | undefined;
  setDefaultStorage(store, () => {
    storage ??= import("../client/files/node/directory.ts").then(({ directory }) => directory(`${dataDir}/files`));
    return storage;
  });
}
