import { answer, audit, expect, press, test } from "./fixtures";
import { choose, row, tab, visit } from "./steps";

test("a load balancer is created, changed and deleted", async ({ page, cloud, open }) => {
  await cloud.run("demo", "www1");
  await cloud.run("demo", "www2");
  await open("demo");
  await visit(page, "Networks");
  await tab(page, "Load balancers");
  await expect(page.getByText("No load balancers yet")).toBeVisible();
  await press(page, "Create a load balancer");
  await answer(page, "Create", { Name: "<b>shop</b>", "Port of the instances": "8080" });
  const shop = row(page, /<b>shop<\/b>/);
  await expect(shop).toContainText("80 → www1:8080");
  await expect(shop).toContainText("online");
  await audit(page, "load-balancers");

  await cloud.sh("demo", "kilonova load-balancer add '<b>shop</b>' www2");
  await expect(shop).toContainText("80 → www2:8080");
  await choose(page, "<b>shop</b>", "Take an instance out");
  await answer(page, "Take out");
  await expect(shop).not.toContainText("www1");
  await choose(page, "<b>shop</b>", "Add an instance");
  await answer(page, "Add");
  await expect(shop).toContainText("80 → www1:8080");
  await choose(page, "<b>shop</b>", "Delete");
  await answer(page, "Delete");
  await expect(page.getByText("No load balancers yet")).toBeVisible();
});
