import { me } from "../../api/session";
import { Empty, Page } from "../../widgets/page";
import { CloudOverview } from "./cloud";
import { ProjectOverview } from "./project";

export function Overview() {
  const { admin, project } = me();
  return (
    <Page title="Overview" beside={!admin && <span class="muted">{project?.name}</span>}>
      {admin ? (
        <CloudOverview />
      ) : project ? (
        <ProjectOverview />
      ) : (
        <Empty text="You have no project yet. Ask an administrator for a role in one." />
      )}
    </Page>
  );
}
