/**
 * Third-party programs that the test suites run, such as clients and load generators. If a program is missing, its
 * tests are skipped with a prominent banner. With `CI=true`, a missing program is an error unless it is optional,
 * because CI installs them: `.ci/run` sets `QUORATE_TEST_APT=1`, with which a missing Debian package is installed.
 */
import { execFile, execFileSync } from "node:child_process";
import { delimiter, join } from "node:path";

const TIMEOUT_MS = 60_000;
export const INSTALL_TIMEOUT_MS = 900_000;

// The user's PATH never selects a server's version. Each server or client that tests start by name has a script in
// this folder, which runs Debian's program or fails. Child processes inherit that.
preferPrograms(join(import.meta.dirname, "debian"));

/** Puts `directory` first on the PATH of this process and its children. */
export function preferPrograms(directory: string): void {
  process.env["PATH"] = [directory, process.env["PATH"]].filter(Boolean).join(delimiter);
}

export interface Program {
  /** The display name, such as `etcdctl`. */
  readonly name: string;
  /** The Debian packages that provide the program, separated by spaces. */
  readonly package?: string;
  /** Installation instructions, for a program without a Debian package. */
  readonly advice?: string;
  /** A command that exits with 0 if and only if the program is installed. */
  readonly probe: readonly [string, ...string[]];
  /** If true, a missing program skips its tests in CI too, because not every CI machine has it. */
  readonly optional?: boolean;
  /** Installs the program unless it is already installed; see `install.ts`. */
  readonly install?: () => void;
}

export const ETCD: Program = { name: "etcd", package: "etcd-server etcd-client", probe: ["etcd", "--version"] };
export const ETCDCTL: Program = { name: "etcdctl", package: "etcd-client", probe: ["etcdctl", "version"] };
export const H2LOAD: Program = { name: "h2load", package: "nghttp2-client", probe: ["h2load", "--version"] };
export const HAPROXY: Program = { name: "haproxy", package: "haproxy", probe: ["haproxy", "-v"] };
export const NGINX: Program = { name: "nginx", package: "nginx", probe: ["nginx", "-v"] };
export const PYTHON: Program = {
  name: "python3",
  advice: "put Python 3.15 or newer first on PATH",
  probe: ["python3", "-c", "import ensurepip, sys; assert sys.version_info >= (3, 15), sys.version"],
};
/** Uses the system Python, because Debian's package installs the module only for that interpreter. */
export const PYTHON_ETCD3: Program = {
  name: "python3-etcd3",
  package: "python3-etcd3",
  probe: ["/usr/bin/python3", "-c", "import etcd3"],
};

/**
 * Installs `program` if it has an installer. Returns false if it is then available, and otherwise a reason for
 * node:test's `skip` option. With `CI=true`, throws if a required program is missing.
 */
export function missing(program: Program): string | false {
  try {
    provide(program);
    return false;
  } catch (error) {
    const reason = `${program.name} is missing: ${program.advice ?? `apt-get install ${program.package}`}`;
    if (process.env["CI"] === "true" && program.optional !== true) throw new Error(reason, { cause: error });
    const line = "!".repeat(80);
    console.error(`\n${line}\n!!! SKIPPED: ${reason}\n${line}\n`);
    return reason;
  }
}

/** Installs `program` if necessary and possible. Throws if it is then still missing. */
export function provide(program: Program): void {
  program.install?.();
  const [file, ...args] = program.probe;
  const probe = (): unknown => execFileSync(file, args, { stdio: "ignore", timeout: TIMEOUT_MS });
  try {
    probe();
  } catch (error) {
    if (program.package === undefined || process.env["QUORATE_TEST_APT"] !== "1") throw error;
    const script = join(import.meta.dirname, "install-debian.sh");
    execFileSync(script, program.package.split(" "), { stdio: ["ignore", 2, 2], timeout: INSTALL_TIMEOUT_MS });
    probe();
  }
}

/** Returns the first line that the program's probe prints, or "not installed" if the probe fails. */
export function versionOf(program: Program): string {
  try {
    const [file, ...args] = program.probe;
    return execFileSync(file, args, { encoding: "utf8", timeout: TIMEOUT_MS }).split("\n")[0] ?? "";
  } catch {
    return "not installed";
  }
}

export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

export interface RunOptions {
  readonly env?: Readonly<Record<string, string>>;
  /** Text to write to the program's standard input, which is then closed. */
  readonly input?: string;
  readonly timeoutMs?: number;
}

/**
 * Runs a program to completion. Resolves with any exit code, and rejects if the program cannot start or is killed, for
 * example on timeout.
 */
export function run(file: string, args: readonly string[], options: RunOptions = {}): Promise<Outcome> {
  return new Promise((resolve, reject) => {
    const child = execFile(
      file,
      [...args],
      {
        env: { ...process.env, ...options.env },
        timeout: options.timeoutMs ?? TIMEOUT_MS,
        maxBuffer: 64 * 1024 * 1024,
        encoding: "utf8",
      },
      (error, stdout, stderr) => {
        if (error !== null && typeof error.code !== "number") {
          reject(new Error(`${file} ${args.join(" ")}: ${error.message}\n${stdout}\n${stderr}`, { cause: error }));
        } else {
          resolve({ code: typeof error?.code === "number" ? error.code : 0, stdout, stderr });
        }
      },
    );
    // Ignores the error if the program exits without reading all of its input. Its exit code reports any failure.
    child.stdin?.on("error", () => {});
    child.stdin?.end(options.input ?? "");
  });
}

/** Like `run`, but throws on a nonzero exit code. Returns the standard output. */
export async function output(file: string, args: readonly string[], options: RunOptions = {}): Promise<string> {
  const { code, stdout, stderr } = await run(file, args, options);
  if (code !== 0) throw new Error(`${file} ${args.join(" ")}: exit code ${code}\n${stdout}\n${stderr}`);
  return stdout;
}
