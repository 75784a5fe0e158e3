/** Seals the source of a move, so that no process can write to it. `docs/internals/seals.md` has the design. */
export type { Seal } from "../../shared/wire/seal.ts";
export { readDirectorySeal, sealDirectory, unsealDirectory } from "./directory.ts";
export { readPostgresSeal, requireSealable, sealPostgres, unsealPostgres } from "./postgres.ts";
