/** The flags of the chat and the auction. */
import { parseArgs } from "node:util";

/** Exits with code 2 if a flag is wrong. */
export function readFlags(example: string, faultsDo: string): { faults: boolean; seconds: number | undefined } {
  const usage = `Usage: npm run example ${example} -- [flags]
  --faults     ${faultsDo}, each at least once, and check the data
  --seconds N  stop after N seconds and check the data (default: run until Ctrl-C, or 30 with --faults)`;
  try {
    const options = { faults: { type: "boolean" }, seconds: { type: "string" }, help: { type: "boolean" } } as const;
    const { faults = false, seconds, help } = parseArgs({ options }).values;
    if (help === true) {
      console.log(usage);
      process.exit();
    }
    if (seconds !== undefined && !/^\d{1,6}$/.test(seconds)) throw new Error(`--seconds ${seconds}: give 0 to 999999`);
    return { faults, seconds: seconds === undefined ? undefined : Number(seconds) };
  } catch (error) {
    console.error(`${(error as Error).message}\n${usage}`);
    return process.exit(2);
  }
}
