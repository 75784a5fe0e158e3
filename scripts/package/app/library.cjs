// Uses `quorate`, `quorate/core`, `quorate/codec` and `quorate/testing`, including parts that are loaded on first use. Runs under Node,
// in bundles and in jest. esbuild cannot turn a `require` of a Node module into ES module output, hence
// `getBuiltinModule`.
const assert = process.getBuiltinModule("node:assert/strict");
const { Resolver } = process.getBuiltinModule("node:dns/promises");
const { mkdtempSync } = process.getBuiltinModule("node:fs");

module.exports = async function useLibrary({ quorate, core, codec, testing }) {
  const onlyInCore = Object.keys(core).filter((name) => !(name in quorate));
  assert.deepEqual(onlyInCore.sort(), ["CallFailure", "CompareResult", "CompareTarget", "SortOrder", "SortTarget"]);
  for (const [name, value] of Object.entries(core).filter(([each]) => !onlyInCore.includes(each)))
    assert.equal(quorate[name], value, `one copy of ${name}`);
  await useEmbeddedMember(quorate);
  await useStandaloneMember(quorate);
  const cluster = await testing.testCluster({ members: 1 });
  const q = await cluster.connect();
  assert.ok(q instanceof quorate.Quorate);
  await q.kv.put("a", "simulated");
  assert.equal((await q.kv.get("a")).value, "simulated");
  const echo = q.tasks.define("echo", (input) => input, { codec: codec.structured() });
  echo.start();
  const input = { at: new Date(0), bytes: Buffer.of(1), ids: new Set([1n]) };
  assert.deepEqual(await (await echo.submit(input)).result(), input);
  // Jest fails a test on an unhandled rejection, which it sees before any filter in its sandbox.
  const review = q.tasks.define("review", (_, task) => {
    void (async () => await task.sleep("reminder", 86_400_000))();
    return task.step("publish", () => "published");
  });
  review.start();
  assert.equal(await (await review.submit(null)).result(), "published");
  await cluster.close();
};

async function useEmbeddedMember({ start, connect, serveDns, QuorateError }) {
  const url = process.env.CLIENT_URL;
  const dataDir = mkdtempSync("data-");
  const q = await start({ dataDir, listenClientUrls: [url] });
  await assert.rejects(start({ dataDir }), (error) => error instanceof QuorateError && error.code === "DATA_DIR");
  await q.lock("one").run((lock) => q.guard(lock).put("a", "\u00e9"));
  const remote = await connect(url);
  assert.equal((await remote.kv.get("a")).value, "\u00e9");

  const lease = await fetch(`${url}/v3/lease/grant`, { method: "POST", body: '{"TTL":60}' });
  assert.equal((await lease.json()).TTL, "60");

  await remote.services.register({ service: "shop", address: "127.0.0.1", port: Number(new URL(url).port) });
  const dns = await serveDns(remote.services, { port: 0 });
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${dns.address.port}`]);
  // Retry the lookup, because the DNS server responds with SERVFAIL until it has loaded the service registry.
  const lookUp = (retries) =>
    resolver.resolve4("shop.service.quorate").catch(async (error) => {
      if (error.code !== "ESERVFAIL" || retries === 0) throw error;
      await new Promise((resolve) => setTimeout(resolve, 50));
      return lookUp(retries - 1);
    });
  assert.equal(String(await lookUp(1_000)), "127.0.0.1");
  await dns.close();
  await remote.close();
  await q.close();
}

async function useStandaloneMember({ startMember, connect }) {
  const urls = [process.env.CLIENT_URL];
  const member = await startMember({
    name: "one",
    dataDir: mkdtempSync("data-"),
    listenClientUrls: urls,
    advertiseClientUrls: urls,
    listenPeerUrls: [],
    initialAdvertisePeerUrls: [],
    initialCluster: [{ name: "one", peerUrls: [] }],
    initialClusterState: "new",
    initialClusterToken: "package-check",
  });
  const q = await connect(urls);
  await q.kv.put("a", "standalone");
  assert.equal((await q.kv.get("a")).value, "standalone");
  await q.close();
  await member.stop();
}
