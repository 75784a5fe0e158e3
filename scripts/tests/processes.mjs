// Ends the processes of a run that is stopped. node:test only sends SIGTERM to each test file, which leaves the file's
// children running, and a busy file too if it has a handler. A process group would not do, because servers get their own.
import { randomBytes } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

const GRACE_MS = 3_000;
const POLL_MS = 200;
/** It may finish, because an interrupted dpkg refuses all later installations. */
const INSTALLER = "install-debian.sh";

/** The processes that this one starts from now on, directly or not. They are found only on Linux. */
export class RunProcesses {
  /** An environment variable, which identifies a process whose parent has exited. A nested run adds its own. */
  #mark = `TEST_RUN_${randomBytes(8).toString("hex")}`;
  /** Maps the ID of each process found so far to its start time, because IDs are reused. */
  #known = new Map();
  #ended;

  constructor() {
    process.env[this.#mark] = "1";
  }

  /** Gives the test files time to clean up, and then ends what is left. Call it before signalling the files. */
  end() {
    return (this.#ended ??= this.#end());
  }

  async #end() {
    // The runner can fail first, by printing to a terminal or pipe that has closed.
    process.once("exit", () => this.#signal("SIGKILL"));
    for (const signal of ["SIGTERM", "SIGKILL"]) {
      await this.#waitForExits();
      this.#signal(signal);
    }
    await this.#waitForExits();
    for (const pid of this.#running()) console.error(`process ${pid} of this run is still running: end it yourself`);
  }

  async #waitForExits() {
    const until = performance.now() + GRACE_MS;
    while (this.#running().length > 0 && performance.now() < until) await sleep(POLL_MS);
  }

  #signal(signal) {
    for (const pid of this.#running()) {
      try {
        process.kill(pid, signal);
      } catch (error) {
        if (error.code !== "ESRCH" && error.code !== "EPERM") throw error;
      }
    }
  }

  #running() {
    const all = liveProcesses();
    // Descendants count too, because a server can have an environment of its own.
    const own = withDescendants(
      all,
      ({ pid, started }) => this.#known.get(pid) === started || read(pid, "environ").includes(this.#mark),
    );
    for (const { pid, started } of own) this.#known.set(pid, started);
    const installing = withDescendants([...own], ({ pid }) => read(pid, "cmdline").includes(INSTALLER));
    return Array.from(own.difference(installing), ({ pid }) => pid);
  }
}

function withDescendants(processes, isRoot) {
  const found = new Set(processes.filter(isRoot));
  for (const { pid } of found) for (const other of processes) if (other.parent === pid) found.add(other);
  return found;
}

function liveProcesses() {
  const pids = process.platform === "linux" ? readdirSync("/proc").map(Number).filter(Number.isInteger) : [];
  return pids.flatMap((pid) => {
    const stat = read(pid, "stat");
    // These fields of proc_pid_stat(5) follow the command's name, which can contain any character.
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return stat === "" || fields[0] === "Z" ? [] : [{ pid, parent: Number(fields[1]), started: fields[19] }];
  });
}

/** Returns "" if the process has exited, or belongs to another user. */
function read(pid, file) {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "latin1");
  } catch {
    return "";
  }
}
