/**
 * Runs a GlusterFS volume with one brick on loopback, mounted through FUSE. It is configured with volume files, so it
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

/** Returns the reason to skip the GlusterFS tests, or false if they can run. */
export function missingGluster(): string | false {
  return missing(FUSE) || missing(GLUSTERFS);
}

export class GlusterVolume {
  readonly #brick = new ServerProcess({ name: "GlusterFS" });
  readonly #mounts: GlusterMount[] = [];
  readonly #port: number;

  private constructor(port: number) {
    this.#port = port;
  }

  static async start(): Promise<GlusterVolume> {
    const port = await freePort();
    const volume = new GlusterVolume(port);
    const { folder } = volume.#brick;
    await mkdir(join(folder, "brick"));
    await writeFile(
      join(folder, "server.vol"),
      translator("posix", "storage/posix", [`option directory ${folder}/brick`, "option reserve 0"]) +
        translator("brick", "features/locks", ["subvolumes posix"]) +
        translator("server", "protocol/server", [
          "option transport-type tcp",
          "option transport.socket.bind-address 127.0.0.1",
          `option transport.socket.listen-port ${port}`,
          "option auth.addr.brick.allow 127.0.0.1",
          "subvolumes brick",
        ]),
    );
    await writeFile(
      join(folder, "client.vol"),
      translator("client", "protocol/client", [
        "option transport-type tcp",
        "option remote-host 127.0.0.1",
        `option remote-port ${port}`,
        "option remote-subvolume brick",
      ]) +
        // Real volumes enable write-behind by default. It defers write errors until fsync or close.
        translator("write-behind", "performance/write-behind", ["subvolumes client"]),
    );
    await volume.startBrick();
    return volume;
  }

  async startBrick(): Promise<void> {
    const { folder } = this.#brick;
    this.#brick.start("glusterfsd", ["-N", "-f", join(folder, "server.vol"), "-l", join(folder, "server.log")]);
    const listens = async (): Promise<void> => {
      const socket = connect(this.#port, "127.0.0.1");
      await once(socket, "connect").finally(() => socket.destroy());
    };
    await eventually("the brick listens", listens, { withinMs: 15_000 }).catch(async (error: unknown) => {
      await this.killBrick();
      throw error;
    });
  }

  killBrick(): Promise<void> {
    return this.#brick.kill();
  }

  /** Starts a new client with its own mount point and caches. */
  async mount(): Promise<GlusterMount> {
    const path = await realpath(await mkdtemp(join(tmpdir(), "quorate-mount-")));
    const mount = new GlusterMount(path, join(this.#brick.folder, "client.vol"));
    this.#mounts.push(mount);
    await mount.mount();
    return mount;
  }

  async stop(): Promise<void> {
    await Promise.all(this.#mounts.map((mount) => mount.remove()));
    await this.#brick.remove();
  }
}

export class GlusterMount {
  readonly path: string;
  readonly #volumeFile: string;
  readonly #client = new ServerProcess({ name: "GlusterFS-client" });
  readonly #cleanUp: () => Promise<unknown>;

  constructor(path: string, volumeFile: string) {
    this.path = path;
    this.#volumeFile = volumeFile;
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
    this.#client.start("glusterfs", ["-N", "-f", this.#volumeFile, "-l", log, this.path]);
    const isMounted = async (): Promise<void> => {
      assert.ok((await readFile("/proc/self/mounts", "utf8")).includes(` ${this.path} `), this.#client.log);
      await readdir(this.path);
    };
    await eventually("the volume is mounted", isMounted, { withinMs: 15_000 });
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
