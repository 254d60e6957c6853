import { Create } from "./create";
import { InstancePage } from "./instance";
import { InstanceList } from "./list";

export function InstancePages({ path: [id, tab = "overview"] }: { path: string[] }) {
  if (id === "new") return <Create />;
  return id ? <InstancePage key={id} id={id} tab={tab} /> : <InstanceList />;
}
