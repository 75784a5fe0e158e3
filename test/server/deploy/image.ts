/**
 * Builds and runs `deploy/Dockerfile` with buildah, which needs neither a container engine nor an image registry.
 * Containers run in a chroot, and share a network namespace that has only a loopback interface.
 */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { fromDebootstrap, fromNpm } from "../../support/install.ts";
import { missing, output, type Program } from "../../support/programs.ts";
import { ROOT } from "./host.ts";

const PRIVILEGES: Program = {
  name: "permission to build and run an image",
  advice: "run as root, with CAP_SYS_ADMIN and CAP_NET_ADMIN",
  probe: ["unshare", "--mount", "--net", "ip", "link", "set", "lo", "up"],
  optional: true,
};
const BUILDAH: Program = { name: "buildah", package: "buildah", probe: ["buildah", "--version"] };
const DEBIAN = fromDebootstrap("Debian 12's root file system", "bookworm");
const NPM = fromNpm("npm", ["npm@11.21.3"]);
const BUILD_LIMIT = { timeoutMs: 840_000 };

/** Replaces `node:*-bookworm-slim`. */
const BASE_DOCKERFILE = `FROM scratch
ADD root.tar /
COPY local /usr/local
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
RUN useradd --uid 1000 --create-home node && ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm
`;

/** The part of an OCI image configuration that the tests read. */
export interface ImageConfig {
  readonly Entrypoint: readonly string[];
  readonly Cmd: readonly string[];
  readonly Volumes: Readonly<Record<string, object>>;
}

export function missingImageTools(): string | false {
  return missing(PRIVILEGES) || missing(BUILDAH) || missing(DEBIAN) || missing(NPM);
}

export class Image {
  readonly #folder = mkdtempSync(join(tmpdir(), "quorate-image-"));
  readonly #network = basename(this.#folder);
  readonly #storage = ["--storage-driver=vfs", `--root=${this.#folder}/root`, `--runroot=${this.#folder}/run`];
  #hasNetwork = false;

  /** Builds the base image and then the checkout's image, and returns the latter's configuration. */
  async build(): Promise<ImageConfig> {
    await output("ip", ["netns", "add", this.#network]);
    this.#hasNetwork = true;
    await output("ip", ["-netns", this.#network, "link", "set", "lo", "up"]);

    const build = ["build", "--isolation=chroot", "--pull-never"];
    await this.#buildah(...build, "--tag=base", await this.#baseContext());
    const file = join(ROOT, "deploy", "Dockerfile");
    await this.#buildah(...build, "--tag=quorate", "--build-arg=NODE_IMAGE=localhost/base", `--file=${file}`, ROOT);
    const description = await this.#buildah("inspect", "--type=image", "localhost/quorate");
    return (JSON.parse(description) as { OCIv1: { config: ImageConfig } }).OCIv1.config;
  }

  /** Returns the name of a new container. */
  async createContainer(): Promise<string> {
    return (await this.#buildah("from", "--pull-never", "localhost/quorate")).trim();
  }

  /** Creates a volume as Docker does, with the contents, owner and mode of `path`. Returns the flag that mounts it. */
  async createVolume(container: string, path: string): Promise<string> {
    const volume = join(this.#folder, "volume");
    await output("cp", ["-a", join((await this.#buildah("mount", container)).trim(), path), volume]);
    return `--volume=${volume}:${path}`;
  }

  /** Returns the command that runs `argv` with the image's user, directory and environment, and no capabilities. */
  command(container: string, argv: readonly string[], ...flags: string[]): [file: string, args: string[]] {
    // With a PID namespace, killing the command also kills all its descendants.
    const namespaces = [`--net=/run/netns/${this.#network}`, "unshare", "--pid", "--mount-proc", "--kill-child"];
    const run = ["buildah", ...this.#storage, "run", "--isolation=chroot", "--cap-drop=all", ...flags];
    return ["nsenter", [...namespaces, ...run, "--", container, ...argv]];
  }

  /** Returns the process that listens on a port of the containers' network, and the address that it is bound to. */
  async listener(port: number): Promise<{ pid: number; uid: number; address: string }> {
    const line = await output("ss", ["--net", this.#network, "-Hltnp", `sport = ${port}`]);
    const [, address = "", pid] = /(\S+):\d+ .*pid=(\d+)/.exec(line) ?? assert.fail(`nothing listens on ${port}`);
    return { pid: Number(pid), uid: statSync(`/proc/${pid}`).uid, address };
  }

  async remove(): Promise<void> {
    if (this.#hasNetwork) await output("ip", ["netns", "delete", this.#network]);
    rmSync(this.#folder, { recursive: true, force: true });
  }

  async #baseContext(): Promise<string> {
    const context = join(this.#folder, "base");
    const local = join(context, "local");
    mkdirSync(join(local, "etc"), { recursive: true });
    writeFileSync(join(context, "Dockerfile"), BASE_DOCKERFILE);
    cpSync(join(DEBIAN.directory, "root.tar"), join(context, "root.tar"));
    cpSync(process.execPath, join(local, "bin/node"));
    cpSync(join(NPM.directory, "node_modules/npm"), join(local, "lib/node_modules/npm"), { recursive: true });

    // The build uses the same registry and CA certificates as the host's npm.
    const setting = async (name: string): Promise<string> => (await output("npm", ["config", "get", name])).trim();
    const settings = [`registry=${await setting("registry")}`];
    const cafile = await setting("cafile");
    const certificates = cafile === "null" ? process.env["NODE_EXTRA_CA_CERTS"] : cafile;
    if (certificates !== undefined) {
      cpSync(certificates, join(local, "etc/ca.pem"), { dereference: true });
      settings.push("cafile=/usr/local/etc/ca.pem");
    }
    writeFileSync(join(local, "etc/npmrc"), settings.join("\n"));
    return context;
  }

  #buildah(...args: string[]): Promise<string> {
    return output("buildah", [...this.#storage, ...args], BUILD_LIMIT);
  }
}
