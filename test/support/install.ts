/**
 * Servers and native clients that the tests install on first use, without root. Pass one to `missing()`, which installs
 * it. Each pinned set of packages has its own directory in `~/.cache/quorate-tests`, or in `QUORATE_TEST_CACHE`.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, globSync, mkdirSync, readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { INSTALL_TIMEOUT_MS, type Program, PYTHON, provide } from "./programs.ts";

const CACHE = process.env["QUORATE_TEST_CACHE"] ?? join(homedir(), ".cache", "quorate-tests");
/** The system packages that a tool's installations need, in order to be installed or to run. */
const PREREQUISITES: Readonly<Record<string, Program>> = {
  mvn: { name: "Maven and a JDK", package: "maven default-jdk-headless", probe: ["which", "mvn", "javac"] },
  python3: PYTHON,
  debootstrap: { name: "debootstrap", package: "debootstrap", probe: ["which", "debootstrap"] },
};

export interface Installable extends Program {
  readonly directory: string;
}

/** Packages of conda-forge, such as `consul=1.7.3`. Their programs are in `<directory>/bin`. */
export function fromConda(name: string, packages: readonly string[]): Installable {
  return installable(
    name,
    "micromamba",
    'micromamba create -qy -p "$DIR" --override-channels -c conda-forge "$@"',
    packages,
  );
}

/** Maven artifacts (`group:artifact:version`) and their dependencies. The class path is `<directory>/lib/*`. */
export function fromMaven(name: string, artifacts: readonly string[]): Installable {
  const coordinates = (artifact: string): string => {
    const [group, id, version] = artifact.split(":");
    return `<groupId>${group}</groupId><artifactId>${id}</artifactId><version>${version}</version>`;
  };
  const dependencies = artifacts.map((artifact) => `<dependency>${coordinates(artifact)}</dependency>`).join("");
  const pom = `<project><modelVersion>4.0.0</modelVersion>${coordinates("quorate:tests:1")}<dependencies>${dependencies}</dependencies></project>`;
  const script =
    'mkdir "$DIR"; cd "$DIR"; echo "$1" >pom.xml; mvn -q -B dependency:copy-dependencies -DoutputDirectory=lib';
  return installable(name, "mvn", script, [pom]);
}

/** A Maven artifact that contains its dependencies, in `<directory>/<artifact>.jar`. */
export function fromMavenJar(name: string, artifact: string): Installable {
  const script = `mkdir "$DIR"; cd "$DIR"
    mvn -q -B dependency:copy -Dartifact="$1" -Dmdep.stripVersion -DoutputDirectory="$DIR"`;
  return installable(name, "mvn", script, [artifact]);
}

/** Python packages, such as `kazoo==2.11.0`, in a virtual environment. The interpreter is `<directory>/bin/python`. */
export function fromPip(name: string, requirements: readonly string[]): Installable {
  const script = 'python3 -m venv "$DIR"; "$DIR/bin/pip" install -q --disable-pip-version-check "$@"';
  return installable(name, "python3", script, requirements);
}

/** npm packages, such as `acorn@8.19.0`, in `<directory>/node_modules`. Their install scripts are not run. */
export function fromNpm(name: string, packages: readonly string[]): Installable {
  return installable(name, "npm", 'npm install --prefix "$DIR" --ignore-scripts --no-audit --no-fund "$@"', packages);
}

/** A Go program, built from the text of its `main.go` and from modules (`path@version`), in `<directory>/program`. */
export function fromGo(name: string, source: string, modules: readonly string[]): Installable {
  const script = `mkdir "$DIR"; cd "$DIR"; printf %s "$1" >main.go; shift; go mod init program
    for module; do go mod edit -require="$module"; done
    go build -mod=mod -buildvcs=false -ldflags='-s -w'`;
  return installable(name, "go", script, [source, ...modules]);
}

/** The Go programs that `<folder>/build.sh <directory>` builds. A change to a file in `folder` builds them again. */
export function fromGoScript(name: string, folder: string): Installable {
  const files = globSync("**/*.*", { cwd: folder }).sort();
  const contents = files.map((file) => readFileSync(join(folder, file), "utf8"));
  return installable(name, "go", `'${folder.replaceAll("'", "'\\''")}/build.sh' "$DIR"`, contents);
}

/** A minimal root file system of a Debian release that can run Node, in `<directory>/root.tar`. Unlike the others, this needs root. */
export function fromDebootstrap(name: string, release: string): Installable {
  // In its own mount namespace, an interrupted debootstrap leaves nothing mounted in the cache.
  const script = `mkdir "$DIR"; cd "$DIR"; unshare --mount debootstrap --variant=minbase "$2" "$1" root
    tar -cf root.tar -C root --exclude='./dev/*' --exclude='./var/cache/apt/*' --exclude='./var/lib/apt/lists/*' .
    rm -r root`;
  return installable(name, "debootstrap", script, [release, "--include=libatomic1"]);
}

function installable(name: string, tool: string, script: string, args: readonly string[]): Installable {
  const digest = createHash("sha256").update(args.join("\n")).digest("hex").slice(0, 10);
  const directory = join(CACHE, `${tool}-${digest}`);
  const marker = join(directory, ".installed");
  const install = (): void => {
    if (PREREQUISITES[tool] !== undefined) provide(PREREQUISITES[tool]);
    if (existsSync(marker)) return;
    mkdirSync(CACHE, { recursive: true });
    console.error(`installing ${name} in ${directory}`);
    // Test files run in parallel, so each tool has a lock. A directory without the marker is an interrupted install.
    const once = `if [ ! -e "$MARKER" ]; then rm -rf "$DIR"; ${script}; touch "$MARKER"; fi`;
    execFileSync("flock", [join(CACHE, `${tool}.lock`), "sh", "-ec", once, "sh", ...args], {
      env: { ...process.env, DIR: directory, MARKER: marker },
      stdio: ["ignore", 2, 2],
      timeout: INSTALL_TIMEOUT_MS,
    });
  };
  return {
    name,
    directory,
    install,
    probe: ["test", "-e", marker],
    advice: `installing it needs ${tool} and flock on PATH`,
  };
}
