import type { ComponentChildren } from "preact";
import { query } from "../../api/http";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { Await, Empty, Page, Tabs } from "../../widgets/page";
import { AllProjects, isEverywhere } from "../../widgets/projects";
import { Filter } from "../../widgets/table";
import { BackupTable, useBackups } from "./list";
import { readPolicies, usePolicies } from "./overdue";
import { askSet, Policies, setRule } from "./policies";

function Frame({
  title,
  action,
  children,
}: {
  title: string;
  action?: ComponentChildren;
  children: ComponentChildren;
}) {
  const everywhere = isEverywhere();
  const scope = query({ projects: everywhere && "all" });
  const tools = (
    <>
      <Filter />
      <AllProjects />
      {action}
    </>
  );
  return (
    <Page title={title} tools={tools}>
      <Tabs
        current={title}
        links={{ Backups: href("backups") + scope, Policies: href("backups", "policies") + scope }}
      />
      {children}
    </Page>
  );
}

function BackupsPage() {
  const loaded = useBackups({ all_projects: isEverywhere() });
  const empty = (
    <Empty
      text="No backups yet. One has all disks of an instance as of one moment. Make it on the instance's page, or set a policy."
      command="kilonova backup create web"
    />
  );
  return (
    <Frame title="Backups">
      <Await {...loaded}>{(rows) => <BackupTable rows={rows} empty={empty} />}</Await>
    </Frame>
  );
}

function PoliciesPage() {
  const everywhere = isEverywhere();
  const loaded = usePolicies(() => readPolicies(everywhere), [everywhere]);
  const action = (
    <Button
      look="primary"
      rule={setRule}
      off={!loaded.data && "The policies are not read yet."}
      onClick={() => askSet(loaded.data ?? [])}
    >
      Set a policy
    </Button>
  );
  return (
    <Frame title="Policies" action={action}>
      <Await {...loaded}>{(rows) => <Policies rows={rows} />}</Await>
    </Frame>
  );
}

export default function BackupPages({ path: [tab] }: { path: string[] }) {
  return tab === "policies" ? <PoliciesPage /> : <BackupsPage />;
}
