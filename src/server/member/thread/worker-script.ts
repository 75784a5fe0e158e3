/**
 * The script that the member's thread runs, as a file URL or source text. The build replaces this module with one that
 * holds the bundled text of worker.ts, so `start()` needs no file at run time and works inside an application's bundle.
 */
export const WORKER_SCRIPT: URL | string = new URL("./worker.ts", import.meta.url);
