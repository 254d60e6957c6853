import { Page } from "../widgets/page";

export const Overview = () => <Page title="Overview" />;
