import { readFileSync } from "node:fs";

const MS_PER_TICK = 10;

/** Returns the total user and system CPU time of the given Linux processes, including all their threads. */
export function cpuMs(processes: readonly { readonly pid: number | null | undefined }[]): number {
  return processes.reduce((sum, { pid }) => {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1)?.split(" ") ?? [];
    return sum + (Number(fields[11]) + Number(fields[12])) * MS_PER_TICK;
  }, 0);
}
