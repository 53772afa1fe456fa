// Issues invoices while it leads.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync } from "node:fs";
import { campaign } from "./candidate.mjs";

let token = 0;
const record = (event) => appendFileSync("events", `${event} ${process.pid} ${token}\n`);

async function startedLeading(ownToken) {
  token = ownToken;
  record("started");
  while (token === ownToken) {
    await once(spawn("sh", ["write.sh", process.pid, ownToken], { stdio: "inherit" }), "exit");
  }
}

function stoppedLeading() {
  record("stopped");
  token = 0;
}

const candidate = campaign(startedLeading, stoppedLeading);
process.on("SIGTERM", async () => {
  await candidate.close();
  process.exit();
});
record("running");
