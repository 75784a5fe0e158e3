import { releasedTests } from "../../scripts/released-tests/suite.mjs";

const [part, parts] = (process.env["QUORATE_TEST_PART"] ?? "1/1").split("/").map(Number);
releasedTests("rest", part, parts);
