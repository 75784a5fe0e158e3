/**
 * Runs a GlusterFS volume on loopback, mounted through FUSE. It is configured with volume files, so it
 * needs no `glusterd`.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readdir, readFile, realpath, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/ports.ts";
import { missing, output, type Program } from "../../support/programs.ts";
import { ServerProcess } from "../../support/server-process.ts";

const GLUSTERFS: Program = { name: "GlusterFS", package: "glusterfs-server", probe: ["glusterfsd", "--version"] };

/** Creating a mount namespace needs the same capability as mounting, which root in a container may lack. */
const FUSE: Program = {
  name: "permission to mount a FUSE file system",
  advice: "run as root, with /dev/fuse and CAP_SYS_ADMIN",
  probe: ["sh", "-ec", "test -c /dev/fuse; : </dev/fuse; unshare --mount true"],
  optional: true,
};

/** Mount flags that make every cache keep its entries for a minute instead of a second, so none expires during a test. */
export const LONG_CACHES: readonly string[] = [
  "--entry-timeout=60",
  "--attribute-timeout=60",
  "--negative-timeout=60",
  "--xlator-option=md-cache.md-cache-timeout=60",
  "--xlator-option=quick-read.cache-timeout=60",
];

/** Returns the reason to skip the GlusterFS tests, or false if they can run. */
export function missingGluster(): string | false {
  return missing(FUSE) || missing(GLUSTERFS);
}

export class GlusterVolume {
  readonly #bricks: { process: ServerProcess; port: number }[] = [];
  readonly #mounts: GlusterMount[] = [];

  /** A volume of type `distribute` or `replicate` has three bricks. Otherwise it has one. */
  static async start(type?: "distribute" | "replicate"): Promise<GlusterVolume> {
    const volume = new GlusterVolume();
    const names = type === undefined ? ["c0"] : ["c0", "c1", "c2"];
    let client = "";
    for (const [index, name] of names.entries()) {
      const [process, port] = [new ServerProcess({ name: "GlusterFS" }), await freePort()];
      const { folder } = process;
      volume.#bricks.push({ process, port });
      await mkdir(join(folder, "brick/.glusterfs"), { recursive: true });
      await writeFile(
        join(folder, "server.vol"),
        translator("posix", "storage/posix", [`option directory ${folder}/brick`, "option reserve 0"]) +
          translator("locks", "features/locks", ["subvolumes posix"]) +
          translator("brick", "features/index", [
            `option index-base ${folder}/brick/.glusterfs/indices`,
            "subvolumes locks",
          ]) +
          translator("server", "protocol/server", [
            "option transport-type tcp",
            "option transport.socket.bind-address 127.0.0.1",
            `option transport.socket.listen-port ${port}`,
            "option auth.addr.brick.allow 127.0.0.1",
            "subvolumes brick",
          ]),
      );
      client += translator(name, "protocol/client", [
        "option transport-type tcp",
        "option remote-host 127.0.0.1",
        `option remote-port ${port}`,
        "option remote-subvolume brick",
      ]);
      await volume.startBrick(index);
    }
    let below = names.join(" ");
    const stack = (name: string, kind: string, ...options: string[]): void => {
      client += translator(name, kind, [...options, `subvolumes ${below}`]);
      below = name;
    };
    if (type === "replicate") stack("replicas", "cluster/replicate", `option afr-pending-xattr ${names.join(",")}`);
    if (type !== undefined) stack("spread", "cluster/distribute");
    // Real volumes enable these by default. Write-behind defers write errors until fsync or close.
    for (const cache of ["write-behind", "open-behind", "quick-read", "md-cache"]) stack(cache, `performance/${cache}`);
    await writeFile(volume.#clientFile, client);
    return volume;
  }

  #brick(index: number): { process: ServerProcess; port: number } {
    return this.#bricks[index] ?? assert.fail(`there is no brick ${index}`);
  }

  get #clientFile(): string {
    return join(this.#brick(0).process.folder, "client.vol");
  }

  async startBrick(index = 0): Promise<void> {
    const { process, port } = this.#brick(index);
    process.start("glusterfsd", [
      "-N",
      "-f",
      join(process.folder, "server.vol"),
      "-l",
      join(process.folder, "server.log"),
    ]);
    const listens = async (): Promise<void> => {
      const socket = connect(port, "127.0.0.1");
      await once(socket, "connect").finally(() => socket.destroy());
    };
    await eventually("the brick listens", listens, { withinMs: 15_000 }).catch(async (error: unknown) => {
      await this.killBrick(index);
      throw error;
    });
  }

  killBrick(index = 0): Promise<void> {
    return this.#brick(index).process.kill();
  }

  /** Starts a new client with its own mount point and caches. `flags` are passed to `glusterfs`. */
  async mount(flags: readonly string[] = []): Promise<GlusterMount> {
    const path = await realpath(await mkdtemp(join(tmpdir(), "quorate-mount-")));
    const mount = new GlusterMount(path, ["-f", this.#clientFile, ...flags]);
    this.#mounts.push(mount);
    await mount.mount();
    return mount;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#mounts.map((mount) => mount.remove()));
    await Promise.all(this.#bricks.map(({ process }) => process.remove()));
  }
}

export class GlusterMount {
  readonly path: string;
  readonly #flags: readonly string[];
  readonly #client = new ServerProcess({ name: "GlusterFS-client" });
  readonly #cleanUp: () => Promise<unknown>;

  constructor(path: string, flags: readonly string[]) {
    this.path = path;
    this.#flags = flags;
    // The watchdog unmounts when its input closes, which also happens if the test process is killed.
    const watchdog = spawn("sh", ["-c", 'read _; umount -l "$1"; rm -rf --one-file-system "$1"', "sh", path], {
      detached: true,
      stdio: ["pipe", "ignore", "ignore"],
    });
    const exited = once(watchdog, "exit");
    this.#cleanUp = () => {
      watchdog.stdin.end();
      return exited;
    };
  }

  async mount(): Promise<void> {
    const log = join(this.#client.folder, "client.log");
    this.#client.start("glusterfs", ["-N", ...this.#flags, "-l", log, this.path]);
    const isMounted = async (): Promise<void> => {
      assert.ok((await readFile("/proc/self/mounts", "utf8")).includes(` ${this.path} `), this.#client.log);
      await readdir(this.path);
    };
    await eventually("the volume is mounted", isMounted, { withinMs: 15_000 });
  }

  /** Waits until the client has noticed that a brick is up or down. */
  untilBrick(index: number, state: "up" | "down"): Promise<void> {
    const expected = new RegExp(`^connected = ${Number(state === "up")}`, "m");
    const check = async () =>
      assert.match(await readFile(`${this.path}/.meta/graphs/active/c${index}/private`, "utf8"), expected);
    return eventually(`brick ${index} is ${state}`, check, { withinMs: 30_000 });
  }

  /** Kills the FUSE client. Every later operation on the mount fails with ENOTCONN. */
  killClient(): Promise<void> {
    return this.#client.kill();
  }

  async unmount(): Promise<void> {
    await output("umount", ["-l", this.path]);
    await this.killClient();
  }

  async remove(): Promise<void> {
    await this.#cleanUp();
    await this.#client.remove();
  }
}

function translator(name: string, type: string, lines: readonly string[]): string {
  return [`volume ${name}`, `type ${type}`, ...lines, "end-volume\n"].join("\n");
}
