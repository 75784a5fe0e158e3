import type { Logger } from "../../environment.ts";

const silent = (): void => undefined;

/** A logger that discards everything. */
export const nullLogger: Logger = { debug: silent, info: silent, warn: silent, error: silent };
