/** Compares the requests of each action on related tasks (`test/jobs/family/rules.ts`) with those of the latest release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { playCell } from "../../jobs/family/cell.ts";
import { CELLS } from "../../jobs/family/rules.ts";
import { LATEST, missingHistory } from "../releases.ts";
import { loadVersions, record } from "./recorder.ts";

/** A stack has the paths of its checkout, and the size of an archive is part of its key. */
const withoutPaths = (text) => text.replace(/(archive\/[^/]+\/)\d+/g, "$1<size>");
/** 0.14 has written this field for the workers of 0.13. */
const withoutAwaits = (text) => text.replace(/,\\"awaits\\":\\"[^"]+"/g, "");
const withoutEndTimes = (text) => text.replace(/(\\"(?:at|finishedAt)\\":)\d+/g, "$1<time>");
const isWrite = (text) => /"type":"(put|delete\w*)"|^\w+ (put|deleteRange) /.test(text);

for (const { link, action } of CELLS) {
  test(`${action}, ${link}: the requests are those of ${LATEST}`, { skip: missingHistory(LATEST) }, async () => {
    const recordOn = async (library) => {
      const program = (clients) => clients.see(playCell(clients, link, action));
      const { requests, outcomes, warnings } = await record(library, program);
      // Since 0.15, erase() also reads which tasks are the work of a cleanup, and so ends them later.
      const compared = action === "erase" ? requests.filter(isWrite).map(withoutEndTimes) : requests;
      return { requests: compared.map(withoutPaths), outcomes, warnings };
    };
    const [released, current] = await loadVersions();
    const expected = await recordOn(released);
    assert.ok(expected.requests.length > 0);
    assert.deepEqual(await recordOn(current), { ...expected, requests: expected.requests.map(withoutAwaits) });
  });
}
