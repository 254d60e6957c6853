import type { ComponentChildren } from "preact";
import { href } from "../../router";
import { Page, Tabs } from "../../widgets/page";
import { Filter } from "../../widgets/table";

const links = {
  Networks: href("networks"),
  Routers: href("networks", "routers"),
  "Floating IPs": href("networks", "floating-ips"),
  "Load balancers": href("networks", "load-balancers"),
  "Security groups": href("networks", "security-groups"),
  DNS: href("networks", "dns"),
  VPN: href("networks", "vpn"),
};

/** What the views share. create is the button beside the filter. */
export const Frame = (props: { title: keyof typeof links; create: ComponentChildren; children: ComponentChildren }) => (
  <Page
    title={props.title}
    tools={
      <>
        <Filter />
        {props.create}
      </>
    }
  >
    <Tabs links={links} current={props.title} />
    {props.children}
  </Page>
);
