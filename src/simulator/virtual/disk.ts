/**
 * A simulated disk that loses exactly the data that a real disk may lose. One seed determines its random choices.
 *
 * Paths are relative to the root, with or without a leading slash. `files` and the fault hooks use paths without one.
 */

import type { Disk } from "../../environment.ts";
import { assert } from "../../errors.ts";
import type { SeededRandom } from "../../server/consensus/random.ts";
import { Directory, type Node } from "./directory.ts";
import {
  DiskCall,
  type DiskDriver,
  type DiskLatency,
  type DiskOperation,
  type PendingCall,
  type Step,
} from "./disk-call.ts";
import { diskFault } from "./disk-fault.ts";
import { VirtualFile } from "./file.ts";
import type { DirectIo } from "./file-disk.ts";
import { Inode } from "./inode.ts";
import type { VirtualProcess } from "./process.ts";
import type { Timeline } from "./timeline.ts";

export class VirtualDisk {
  readonly timeline: Timeline;
  readonly random: SeededRandom;
  /** The number of operation steps submitted so far. `writeAndSync` counts as two. */
  operations = 0;
  latency: DiskLatency = { readMs: [0.02, 0.2], writeMs: [0.01, 0.1], syncMs: [0.1, 1] };
  /** The direct IO settings. If null, direct IO is unavailable and appends go through the page cache. */
  directIo: DirectIo | null = null;
  /** The disk's capacity in bytes. */
  capacity: number = Number.POSITIVE_INFINITY;
  /**
   * Fault hook. Returning true fails the operation with EIO. After a failed sync, the unsynced bytes never become
   * durable.
   */
  fails: (operation: DiskOperation, path: string) => boolean = () => false;
  /** Fault hook. Returning true makes the operation hang until `unhang` is called. */
  hangs: (operation: DiskOperation, path: string) => boolean = () => false;
  /** Fault hook for misdirected writes. Returns the number of bytes to add to a write's offset. */
  misdirects: (path: string, offset: number) => number = () => 0;
  /**
   * Called when an operation has started, whether or not it has taken effect yet. A test may crash the machine here.
   */
  onOperation: (number: number, operation: DiskOperation, path: string) => void = () => undefined;
  readonly #root = new Directory("");
  readonly #locks = new Map<string, VirtualProcess>();
  readonly #driver: DiskDriver;
  #used = 0;
  #hung: PendingCall[] = [];

  constructor(timeline: Timeline, random: SeededRandom) {
    this.timeline = timeline;
    this.random = random;
    this.#driver = {
      timeline,
      random,
      submit: (call) => {
        this.operations++;
        const waits = this.hangs(call.operation, call.path);
        if (waits) this.#hung.push(call);
        return waits;
      },
      faultOf: (call) => {
        if (!this.fails(call.operation, call.path)) return null;
        if (call.operation === "sync") this.#dropPages(call.path);
        return diskFault("EIO", `input/output error on ${call.path}`);
      },
      onStarted: (call) => this.onOperation(this.operations, call.operation, call.path),
    };
  }

  /** Bytes in use. */
  get used(): number {
    return this.#used;
  }

  /** The paths of all files visible to processes, depth first, in the order in which directory entries were added. */
  get files(): string[] {
    const found: string[] = [];
    visitFiles(this.#root, (inode) => found.push(inode.path));
    return found;
  }

  /** Returns a copy of a file's visible content, including unsynced writes. */
  contentOf(path: string): Uint8Array {
    const inode = this.#file(path);
    const content = new Uint8Array(inode.size);
    inode.read(content, 0);
    return content;
  }

  /** Modifies both the cached and the durable content of a file, bypassing system calls. */
  alter(path: string, change: (content: Uint8Array) => void): void {
    this.#file(path).alter(change);
  }

  /** Creates a durable file and any missing parent directories, bypassing system calls. */
  place(path: string, content: Uint8Array): void {
    const names = split(path);
    const name = names.pop();
    assert(name !== undefined, "a file needs a name to be placed");
    let directory = this.#root;
    for (const part of names) {
      const found = directory.get(part);
      assert(found === undefined || found instanceof Directory, `${path} is invalid: ${part} is not a directory`);
      const next = found ?? new Directory(childPath(directory, part));
      directory.place(part, next);
      directory = next;
    }
    const inode = new Inode(childPath(directory, name));
    inode.place(content);
    directory.place(name, inode);
    this.#recount();
  }

  /** Durably removes a file or directory, bypassing system calls. */
  lose(path: string): void {
    const { directory, name } = this.#parent(path);
    const node = directory.get(name);
    directory.lose(name);
    if (node !== undefined) this.#unlink(node);
  }

  /** Resumes the hung operations that satisfy `matches`, or all of them by default. */
  unhang(matches: (operation: DiskOperation, path: string) => boolean = () => true): void {
    const hung = this.#hung;
    this.#hung = hung.filter(({ operation, path }) => !matches(operation, path));
    for (const call of hung) if (call.process.alive && matches(call.operation, call.path)) call.proceed();
  }

  /** Simulates a power failure: unsynced data may be lost or torn. All processes that use the disk must be dead. */
  crash(): void {
    this.#hung = [];
    this.#root.crash(this.random);
    this.#recount();
  }

  /** Returns how many of the `growth` additional bytes fit on the disk. An unlinked file can always grow. */
  allowedGrowth(inode: Inode, growth: number): number {
    if (!inode.linked || growth === 0) return growth;
    return Math.min(growth, Math.max(0, this.capacity - this.#used));
  }

  /** Updates the disk usage after a file's size changed by `growth` bytes, which may be negative. */
  resized(inode: Inode, growth: number): void {
    if (inode.linked) this.#used += growth;
  }

  /** Starts a system call of one or two steps. Resolves to the result of its last step. */
  run<T>(process: VirtualProcess, path: string, first: Step<T>): Promise<T>;
  run<T>(process: VirtualProcess, path: string, first: Step<unknown>, last: Step<T>): Promise<T>;
  run<T>(process: VirtualProcess, path: string, first: Step<T>, last: Step<T> | null = null): Promise<T> {
    const call = new DiskCall<T>(this.#driver, process, path, first, last);
    call.begin();
    return call.promise;
  }

  /** Returns the `Disk` interface for one process. Its calls stop completing when the process dies. */
  attach(process: VirtualProcess): Disk {
    const run = <T>(operation: DiskOperation, path: string, work: () => T): Promise<T> => {
      const delay = this.latency[operation === "sync" ? "syncMs" : "readMs"];
      const name = NORMALIZED_PATH.test(path) ? path : pathComponents(path).join("/");
      return this.run(process, name, { operation, delay, work });
    };
    return {
      open: (path, mode) => run("open", path, () => new VirtualFile(this, process, path, this.#open(path, mode), mode)),
      list: (path) => run("list", path, () => [...this.#directory(path).names.keys()].sort()),
      makeDirectory: (path) => run("open", path, () => this.#makeDirectory(path)),
      rename: (from, to) => run("rename", from, () => this.#rename(from, to)),
      remove: (path) => run("remove", path, () => this.#remove(path)),
      syncDirectory: (path) => run("sync", path, () => this.#directory(path).sync()),
      lock: (path) => run("lock", path, () => this.#lock(this.#directory(path).path, process)),
    };
  }

  #open(path: string, mode: "read" | "write" | "create"): Inode {
    const { directory, name } = this.#parent(path);
    const node = directory.get(name);
    if (node instanceof Directory) throw diskFault("EISDIR", `${path} is a directory`);
    if (node !== undefined) {
      if (mode === "create") throw diskFault("EEXIST", `${path} exists`);
      return node;
    }
    if (mode === "read") throw diskFault("ENOENT", `there is no ${path}`);
    const created = new Inode(childPath(directory, name));
    directory.add(name, created);
    return created;
  }

  #makeDirectory(path: string): void {
    let directory = this.#root;
    for (const name of split(path)) {
      const found = directory.get(name);
      if (found instanceof Inode) throw diskFault("ENOTDIR", `${found.path} is not a directory`);
      const next = found ?? new Directory(childPath(directory, name));
      if (found === undefined) directory.add(name, next);
      directory = next;
    }
  }

  #rename(from: string, to: string): void {
    const source = this.#parent(from);
    const target = this.#parent(to);
    const node = source.directory.get(source.name);
    if (node === undefined) throw diskFault("ENOENT", `there is no ${from}`);
    if (source.directory !== target.directory) {
      throw diskFault("EXDEV", `${from} cannot become ${to}: this disk renames within a directory only`);
    }
    const replaced = target.directory.get(target.name);
    if (replaced === node) return;
    if (replaced instanceof Directory || (replaced !== undefined && node instanceof Directory)) {
      throw diskFault("EISDIR", `cannot replace ${to} with ${from}: one of them is a directory`);
    }
    if (replaced !== undefined) this.#unlink(replaced);
    source.directory.rename(source.name, target.name);
    setPath(node, childPath(target.directory, target.name));
  }

  #remove(path: string): void {
    const parent = this.#find(split(path).slice(0, -1));
    if (!(parent instanceof Directory)) return;
    const name = split(path).at(-1) ?? "";
    const node = parent.get(name);
    if (node === undefined) return;
    parent.remove(name);
    this.#unlink(node);
  }

  #lock(path: string, process: VirtualProcess): { release(): Promise<void> } {
    if (this.#locks.get(path)?.alive) throw diskFault("EBUSY", `${path} is in use by another process`);
    this.#locks.set(path, process);
    return {
      release: () => {
        if (this.#locks.get(path) === process) this.#locks.delete(path);
        return Promise.resolve();
      },
    };
  }

  /** Marks a file, or every file under a directory, as unlinked and frees its space. */
  #unlink(node: Node): void {
    const free = (inode: Inode): void => {
      this.#used -= inode.size;
      inode.linked = false;
    };
    if (node instanceof Inode) free(node);
    else visitFiles(node, free);
  }

  #recount(): void {
    this.#used = 0;
    for (const [name, node] of this.#root.names) setPath(node, name);
    visitFiles(this.#root, (inode) => {
      inode.linked = true;
      this.#used += inode.size;
    });
  }

  #dropPages(path: string): void {
    const node = this.#find(split(path));
    if (node instanceof Inode) node.clearDirty();
  }

  #directory(path: string): Directory {
    const node = this.#find(split(path));
    if (node instanceof Inode) throw diskFault("ENOTDIR", `${path} is not a directory`);
    if (node === undefined) throw diskFault("ENOENT", `there is no directory ${path}`);
    return node;
  }

  #parent(path: string): { directory: Directory; name: string } {
    const names = split(path);
    const name = names.pop();
    if (name === undefined) throw diskFault("EISDIR", `${path} is the root`);
    return { directory: this.#directory(names.join("/")), name };
  }

  #find(names: readonly string[]): Node | undefined {
    let node: Node | undefined = this.#root;
    for (const name of names) node = node instanceof Directory ? node.get(name) : undefined;
    return node;
  }

  #file(path: string): Inode {
    const node = this.#find(split(path));
    assert(node instanceof Inode, `there is no file ${path} on the disk`);
    return node;
  }
}

/**
 * Splits a path into its components.
 * @throws DiskError if the path contains "..", which the simulator does not support.
 */
function split(path: string): string[] {
  const names = pathComponents(path);
  if (names.includes("..")) throw diskFault("EINVAL", `${path} contains "..": give the path from the root`);
  return names;
}

/** Matches a path that needs no normalization: no component is empty or starts with a dot. */
const NORMALIZED_PATH = /^[^/.][^/]*(?:\/[^/.][^/]*)*$/;

function pathComponents(path: string): string[] {
  const names = path.split("/");
  return NORMALIZED_PATH.test(path) ? names : names.filter((name) => name !== "" && name !== ".");
}

function childPath(directory: Directory, name: string): string {
  return directory.path === "" ? name : `${directory.path}/${name}`;
}

function setPath(node: Node, path: string): void {
  node.path = path;
  if (node instanceof Directory) for (const [name, inner] of node.names) setPath(inner, `${path}/${name}`);
}

function visitFiles(directory: Directory, visit: (inode: Inode) => void): void {
  for (const node of directory.names.values()) {
    if (node instanceof Inode) visit(node);
    else visitFiles(node, visit);
  }
}
