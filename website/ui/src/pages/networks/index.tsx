import { Balancers } from "./balancers";
import { FloatingIPs } from "./floating";
import { SecurityGroups } from "./groups";
import { Networks } from "./networks";
import { Routers } from "./routers";

export default function NetworkPages({ path: [tab] }: { path: string[] }) {
  if (tab === "routers") return <Routers />;
  if (tab === "floating-ips") return <FloatingIPs />;
  if (tab === "load-balancers") return <Balancers />;
  return tab === "security-groups" ? <SecurityGroups /> : <Networks />;
}
