/**
 * Decides what a member does while files of its data directory are missing. `GuardedDisk` keeps its writes from
 * becoming durable, so it acknowledges nothing and does not count toward a quorum.
 *
 * The member's memory may hold the last copy of the data, so it keeps serving reads and snapshots. It fails only once it
 * follows another leader, which has every committed write. It resumes if the files return, as after a rename.
 *
 * A member that another process has displaced fails at once, because that process has the data.
 */
import type { Clock, Logger } from "../../../environment.ts";
import { wrongDirectory } from "../../persistence/errors.ts";
import { joinAdvice } from "../../replica/join-advice.ts";
import type { GroupReplica } from "../../replica/replica.ts";
import { transferLeadershipIfLeader } from "../shutdown.ts";
import type { GuardedDisk } from "./guarded-disk.ts";

const CHECK_INTERVAL_MS = 1_000;

export interface DirectoryMonitorOptions {
  readonly disk: Pick<GuardedDisk, "guard" | "check" | "stop">;
  readonly dataDir: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replica: GroupReplica;
  readonly failed: (error: Error) => void;
}

export class DirectoryMonitor {
  /** The reason why the member cannot write, with the remedy. Null while no file is missing. */
  problem: string | null = null;
  readonly #options: DirectoryMonitorOptions;
  /** The cause and the remedy for a member that exits because it follows another leader. */
  #exitMessage = "";
  #isLogged = false;
  #isStopped = false;

  constructor(options: DirectoryMonitorOptions) {
    this.#options = options;
    options.disk.guard(
      (path, isOnlyLock) => (path === null ? this.#resume() : this.#suspend(path, isOnlyLock)),
      (error) => this.#displace(error),
    );
    this.#checkLater();
  }

  stop(): void {
    this.#isStopped = true;
    this.#options.disk.stop();
  }

  #suspend(path: string, isOnlyLock = false): void {
    const { dataDir, replica } = this.#options;
    this.#isLogged = false;
    if (isOnlyLock) {
      this.problem =
        `the lock entry ${path} was deleted, so this member accepts no writes; the entry holds no data, ` +
        "so restart the member with the same data directory, and do not delete lock-* entries";
      this.#exitMessage = this.problem;
    } else {
      const cause = `files of the data directory ${dataDir} were deleted, moved or replaced (${path})`;
      this.problem =
        `${cause}, so this member accepts no writes; move them back, or restart it with the new path. ` +
        "If they are lost, its memory may hold the last copy: read the data, or run quorate snapshot save, before you stop it";
      this.#exitMessage = `${cause}: if they were moved, restart this member with the new path; otherwise run quorate member remove and ${joinAdvice("start it with an empty directory")}`;
    }
    const { voters } = replica.status().engine.membership;
    // In a larger cluster, the other members can still commit this member's proposals.
    if (voters.length === 1 && voters[0] === replica.memberId) replica.refuseWrites(wrongDirectory(this.problem));
  }

  #displace(error: Error): void {
    this.problem = error.message;
    this.#isStopped = true;
    this.#options.replica.refuseWrites(wrongDirectory(error.message));
    this.#options.failed(error);
  }

  #resume(): void {
    const { dataDir, replica, logger } = this.#options;
    this.problem = null;
    replica.refuseWrites(null);
    if (this.#isLogged) logger.info({}, `the files of the data directory ${dataDir} are back: writes resume`);
    this.#isLogged = false;
  }

  #checkLater(): void {
    this.#options.clock.after(CHECK_INTERVAL_MS, () => void this.#check());
  }

  async #check(): Promise<void> {
    if (this.#isStopped) return;
    await this.#options.disk.check();
    if (this.problem !== null && !this.#isStopped) await this.#handle(this.problem);
    this.#checkLater();
  }

  /** Runs after a periodic check, so a test that deletes its directory just before closing rarely sees an error logged. */
  async #handle(problem: string): Promise<void> {
    const { replica, logger, failed } = this.#options;
    const { leader } = replica.status().engine;
    if (leader !== 0n && leader !== replica.memberId) return failed(wrongDirectory(this.#exitMessage));
    if (!this.#isLogged) logger.error({}, problem);
    this.#isLogged = true;
    await transferLeadershipIfLeader(replica, this.#options);
  }
}
