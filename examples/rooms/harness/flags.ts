import { parseArgs } from "node:util";

const USAGE = `Usage: npm run example rooms -- [flags]
  --faults     kill, freeze, add and stop processes, each at least once, and check the logs
  --seconds N  stop after N seconds and check the logs (default: run until Ctrl-C, or 30 with --faults)`;

/** Exits with code 2 if a flag is wrong. */
export function readFlags(): { faults: boolean; seconds: number | undefined } {
  try {
    const options = { faults: { type: "boolean" }, seconds: { type: "string" }, help: { type: "boolean" } } as const;
    const { faults = false, seconds, help } = parseArgs({ options }).values;
    if (help === true) {
      console.log(USAGE);
      process.exit();
    }
    if (seconds !== undefined && !/^\d{1,6}$/.test(seconds)) throw new Error(`--seconds ${seconds}: give 0 to 999999`);
    return { faults, seconds: seconds === undefined ? undefined : Number(seconds) };
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`);
    return process.exit(2);
  }
}
