import { InvalidArgumentError } from "commander";
import { engineNames } from "../server/consensus/engine-names.ts";

/** Validates the name of a consensus engine from the command line. */
export function parseEngineName(text: string): string {
  if ((engineNames as readonly string[]).includes(text)) return text;
  throw new InvalidArgumentError(`Available engines: ${engineNames.join(", ")}.`);
}
