// Who may use the cloud, and how much of it.
import { me } from "../../api/session";
import { href } from "../../router";
import { Page, Tabs } from "../../widgets/page";
import { Filter } from "../../widgets/table";
import { CreateFlavor, Flavors } from "./flavors";
import { ProjectPage } from "./project";
import { CreateProject, Projects } from "./projects";
import { CreateRole, Roles } from "./roles";
import { CreateUser, Users } from "./users";

const flavors = { title: "Flavors", List: Flavors, Create: CreateFlavor };

const views = [
  { title: "Projects", List: Projects, Create: CreateProject },
  { title: "Users", List: Users, Create: CreateUser },
  { title: "Roles", List: Roles, Create: CreateRole },
  flavors,
];

export default function Access({ path: [tab = "projects", id] }: { path: string[] }) {
  const offered = me().services.identity ? views : [flavors];
  const { title, List, Create } = offered.find((view) => view.title.toLowerCase() === tab) ?? offered[0] ?? flavors;
  if (title === "Projects" && id) return <ProjectPage key={id} id={id} />;
  const links = Object.fromEntries(offered.map((view) => [view.title, href("access", view.title.toLowerCase())]));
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
