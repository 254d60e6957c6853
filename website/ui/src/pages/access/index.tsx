// Who may use the cloud, and how much of it.
import { href } from "../../router";
import { Page, Tabs } from "../../widgets/page";
import { Filter } from "../../widgets/table";
import { ProjectPage } from "./project";
import { CreateProject, Projects } from "./projects";
import { CreateRole, Roles } from "./roles";
import { CreateUser, Users } from "./users";

const views = [
  { title: "Projects", List: Projects, Create: CreateProject },
  { title: "Users", List: Users, Create: CreateUser },
  { title: "Roles", List: Roles, Create: CreateRole },
] as const;

export default function Access({ path: [tab = "projects", id] }: { path: string[] }) {
  const { title, List, Create } = views.find((view) => view.title.toLowerCase() === tab) ?? views[0];
  if (title === "Projects" && id) return <ProjectPage key={id} id={id} />;
  const links = Object.fromEntries(views.map((view) => [view.title, href("access", view.title.toLowerCase())]));
  const tools = (
    <>
      <Filter />
      <Create />
    </>
  );
  return (
    <Page title="Access" tools={tools}>
      <Tabs links={links} current={title} />
      <List />
    </Page>
  );
}
