import { Balancers } from "./balancers";
import { DNS } from "./dns";
import { FloatingIPs } from "./floating";
import { SecurityGroups } from "./groups";
import { Networks } from "./networks";
import { Routers } from "./routers";
import { VPNPage } from "./vpn";

export default function NetworkPages({ path: [tab] }: { path: string[] }) {
  if (tab === "routers") return <Routers />;
  if (tab === "floating-ips") return <FloatingIPs />;
  if (tab === "load-balancers") return <Balancers />;
  if (tab === "dns") return <DNS />;
  if (tab === "vpn") return <VPNPage />;
  return tab === "security-groups" ? <SecurityGroups /> : <Networks />;
}
