/** What an operator on call sees in a browser. */
import { describe } from "node:test";
import * as browsers from "../../../integrations/dashboard/browser.ts";
import { POSTGRES } from "../../../support/postgres-server.ts";
import { missing } from "../../../support/programs.ts";
import { onMember, onPostgres, testFrontEnds } from "./front-ends.ts";

const skip = missing(browsers.CHROMIUM);

describe("on a member", { skip }, () => testFrontEnds(onMember, browsers));
describe("on PostgreSQL", { skip: skip || missing(POSTGRES) }, () => testFrontEnds(onPostgres, browsers));
