// Runs a job, and waits for it. `npm start` generates the client in ./kilonova from $KILONOVA_ADDR first.
import { getJob, type JobSpec, listSlots, runJob } from "./kilonova";
import { client } from "./kilonova/client.gen";

const spec: JobSpec = {
  groups: [{ name: "web", count: 2, flavor: "m1.tiny", image: "kilonova-guest", update: { min_healthy_time: "1s" } }],
};

async function main(): Promise<void> {
  client.setConfig({ baseUrl: process.env.KILONOVA_ADDR, auth: process.env.OS_TOKEN });
  const shop = { path: { name: "shop" }, throwOnError: true } as const;

  let job = (await runJob({ ...shop, body: spec })).data;
  while (job.status === "changing" || job.deployment?.status === "running") {
    job = (await getJob({ ...shop, query: { index: job.index, wait: "30s" } })).data;
  }
  console.log(job.name, "is", job.status);
  for (const slot of (await listSlots(shop)).data.slots) {
    console.log(slot.name, slot.state, slot.reason);
  }
  process.exitCode = job.status === "available" ? 0 : 1;
}

main().catch((error: unknown) => {
  console.error(error);
  process.exitCode = 1;
});
