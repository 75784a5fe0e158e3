import type { Environment, Scheduled } from "../../../environment.ts";
import { repairAdvice } from "../../persistence/errors.ts";
import type { Replica } from "../../replica/interface.ts";

const FIRST_REPORT_MS = 10_000;
const REPEAT_MS = 60_000;

/**
 * Logs reminders while a member with damaged data waits for its peers, and a message once it is repaired. Returns a
 * function that stops the reporting.
 */
export function reportUntilRepaired(replica: Replica, { clock, logger }: Environment, directory: string): () => void {
  if (!replica.status().engine.untrusted) return () => undefined;
  let timer: Scheduled;
  const report = (): void => {
    const waiting = `the data in ${directory} is damaged, and this member does not vote until its peers have repaired it`;
    if (replica.status().engine.leader !== 0n) logger.warn({ directory }, waiting);
    else
      logger.error(
        { directory },
        `${waiting}. That needs a quorum of undamaged members, and there is no leader. ${repairAdvice}`,
      );
    timer = clock.after(REPEAT_MS, report);
  };
  timer = clock.after(FIRST_REPORT_MS, report);
  const stop = (): void => {
    timer.cancel();
    unsubscribe();
  };
  const unsubscribe = replica.onStatusChange(() => {
    if (replica.status().engine.untrusted) return;
    stop();
    logger.info(
      { directory },
      `peers have repaired this member: the files named *.damaged-* in ${directory} can be deleted`,
    );
  });
  return stop;
}
