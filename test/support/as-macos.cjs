/**
 * Makes Node on Linux behave like macOS where that matters to Quorate. Preload it through `asMacos()` in `macos.ts`,
 * which also reaches worker threads and child processes. The disk and the shell tools remain those of Linux.
 */
const { spawnSync } = require("node:child_process");
const fs = require("node:fs");
const net = require("node:net");

const systemError = (code, syscall, path) => Object.assign(new Error(`${code}: ${syscall} ${path}`), { code, syscall });

Object.defineProperty(process, "platform", { value: "darwin" });

/* oxlint-disable typescript/unbound-method -- each original is called with its receiver */
// sun_path has 104 bytes, and kern.ipc.somaxconn is 128.
const { listen } = net.Server.prototype;
net.Server.prototype.listen = function (first, ...rest) {
  const options = typeof first === "string" && Number.isNaN(Number(first)) ? { path: first } : first;
  if (typeof options?.path !== "string") return listen.call(this, first, ...rest);
  if (Buffer.byteLength(options.path) <= 104) return listen.call(this, { ...options, backlog: 128 }, ...rest);
  process.nextTick(() => this.emit("error", systemError("EINVAL", "listen", options.path)));
  return this;
};

// A full backlog refuses a connection. Linux says EAGAIN.
const { destroy } = net.Socket.prototype;
net.Socket.prototype.destroy = function (error, ...rest) {
  if (error?.code === "EAGAIN" && error.syscall === "connect") error.code = "ECONNREFUSED";
  return destroy.call(this, error, ...rest);
};

// In `fs.open`, O_EXLOCK takes a flock. That belongs to the open file, so it outlasts the program that takes it here.
const O_EXLOCK = 0x20;
const { open } = fs;
fs.open = (path, flags, ...rest) => {
  const locks = process.env.AS_MACOS_LOCKS;
  if (typeof flags !== "number" || (flags & O_EXLOCK) === 0 || locks === "ignored") return open(path, flags, ...rest);
  const done = rest.pop();
  return open(path, flags & ~O_EXLOCK, ...rest, (error, descriptor) => {
    if (error !== null) return done(error);
    if (locks !== "refused") {
      const wait = flags & fs.constants.O_NONBLOCK ? ["--nonblock"] : [];
      const flock = spawnSync("flock", [...wait, "3"], { stdio: ["ignore", "ignore", "ignore", descriptor] });
      if (flock.error !== undefined) throw flock.error;
      if (flock.status === 0) return done(null, descriptor);
    }
    fs.closeSync(descriptor);
    return done(systemError(locks === "refused" ? "ENOTSUP" : "EAGAIN", "open", path));
  });
};

// These paths do not exist.
const hide = (path) =>
  typeof path === "string" && /^\/(proc|sys|dev\/full|dev\/shm)(\/|$)/.test(path) ? `/dev/absent${path}` : path;
const hiding = { apply: (call, self, [path, ...rest]) => call.call(self, hide(path), ...rest) };
for (const name of ["open", "readFile", "readdir", "readlink", "stat", "exists"]) {
  for (const key of [name, `${name}Sync`]) fs[key] = new Proxy(fs[key], hiding);
  if (name in fs.promises) fs.promises[name] = new Proxy(fs.promises[name], hiding);
}
require("node:module").syncBuiltinESMExports();
