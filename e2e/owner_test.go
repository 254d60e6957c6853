//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/api"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// auditTables keep rows of a purged project: its deleted instances, their history, and a usage of zero.
var auditTables = []string{"instances", "operations", "migrations", "drain_items", "rebalance", "quota_usages",
	"usage_records"}

// unfilledTables have an owner, and no row with the id of TestPurgeLeavesNoRow's project or user.
var unfilledTables = map[string]string{
	"external-devices":             "it needs a Neutron, and its rows go with their instances",
	"external_disks":               "it needs a Cinder, and its rows go with their instances",
	"volume_attachments":           "only work in progress names a user, and they go with their volumes",
	"hosts":                        "it names the operator of an action, as an audit record",
	"drains":                       "a drain names its operator, as an audit record",
	"default_security_group_rules": "these templates leave their project empty",
	"orphans":                      "it needs a restore; server/inventory tests their removal",
	"disk_losses":                  "it needs a lost host; server/inventory tests their removal",
	"kept_root_volumes":            "a mark goes with its volume; server/inventory tests the removal of the others",
	"object_uploads":               "only the grants of an unfinished object name a project",
}

// namesOwner reports whether a type has the id of a project or user at any depth.
func namesOwner(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		return namesOwner(t.Elem())
	case reflect.Map:
		return namesOwner(t.Key()) || namesOwner(t.Elem())
	case reflect.Struct:
		return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
			return f.IsExported() && (f.Name == "ProjectID" || namesOwner(f.Type))
		})
	}
	return t == reflect.TypeFor[structs.ProjectID]() || t == reflect.TypeFor[structs.UserID]()
}

// ownedTables returns the tables that the test must fill.
func ownedTables(t *testing.T) (tables []string) {
	const emptyMap = 0x80 // in MessagePack
	for _, table := range state.TableNames() {
		_, err := state.Row{Table: table, ID: []string{""}, Value: []byte{emptyMap}}.Rewritten(func(entity any) error {
			if namesOwner(reflect.TypeOf(entity)) && unfilledTables[table] == "" {
				tables = append(tables, table)
			}
			return nil
		})
		require.NoError(t, err)
	}
	return tablesExcept(tables, auditTables)
}

func tablesExcept(all, except []string) []string {
	return slices.DeleteFunc(all, func(table string) bool { return slices.Contains(except, table) })
}

func TestPurgeLeavesNoRow(t *testing.T) {
	t.Parallel()
	c := newOwnerCloud(t)
	c.addShop()
	c.vars["admin"] = c.do("admin", "user status -t {{.id}} admin", "")
	c.addKey("alice", "$user", "$project")
	c.addKey("admin", "$admin", c.do("admin", "project status -t {{.id}} admin", ""))
	c.vars["acl"] = `<AccessControlPolicy><AccessControlList><Grant><Grantee><ID>` + c.vars["project"] +
		`</ID></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>`
	both := []string{"RegionTwo", "RegionOne"}
	for _, region := range both {
		c.enter(region)
		c.fill()
	}
	for i := range 22 { // more runs than a job keeps, so that only the keys of the first are left
		c.do("alice", "PUT /v1/jobs/empty/dispatch", fmt.Sprintf(`{"idempotency_key": "%d"}`, i))
	}
	c.do("alice", "instance run -flavor own -image $image -network none saved", "")
	c.do("alice", "backup create saved", "")
	c.do("alice", "backup policy set -cron @yearly -keep last=1 nightly", "")
	c.do("alice", "secret put db", "a password")
	c.do("alice", "job run -", `job "logged" {
		type = "batch"
		group "g" {
			flavor   = "own"
			image    = "$image"
			metadata = { fake_run = "0s" }
		}
	}`)
	c.do("alice", "image copy -to RegionTwo $image", "")
	c.do("alice", "POST /compute/v2.1/servers", `{"os:scheduler_hints": {"region": "RegionTwo"},
		"server": {"name": "far", "flavorRef": "own", "imageRef": "$image", "networks": "none"}}`)
	c.do("alice", "job run -detach -", `job "far" {
		multiregion {
			region "RegionTwo" {}
		}
		group "g" {
			flavor = "own"
			image  = "$image"
			network "web" {}
		}
	}`)
	filled := append(c.tablesWith("RegionOne", "project"), c.tablesWith("RegionOne", "user")...)
	require.Empty(t, tablesExcept(ownedTables(t), filled),
		"these tables have an owner: fill them in testdata/owned.tsv, and purge them in server/inventory")
	c.checkUses()

	require.Regexp(t, `RegionTwo +object +1 +stays +shop/disk`, c.do("admin", "project resources shop", ""))
	require.Regexp(t, `RegionTwo +keypair +2 +deleted +generated, mine`, c.do("admin", "user resources alice", ""))
	require.ErrorContains(t, second(c.try("admin", "DELETE /v1/projects/$project/resources", "")), "is enabled")
	// A purge that was interrupted after its first request.
	c.do("admin", "project disable shop", "")
	c.do("admin", "DELETE /v1/projects/$project/resources", "")
	require.NoError(t, second(c.try("admin", "project delete -purge shop", "")))
	c.do("admin", "user delete alice", "")
	for _, region := range both {
		c.enter(region)
		eventually(t, time.Minute, "no rows in "+region, func() error {
			left := tablesExcept(append(c.tablesWith(region, "project"), c.tablesWith(region, "user")...), auditTables)
			if len(left) > 0 {
				return fmt.Errorf("rows are left in %v", left)
			}
			return nil
		})
		require.Equal(t, "[]", c.do("admin", "instance list -all-projects -json", ""))
		require.Equal(t, "a file", c.do("admin", "s3 GET /lent/file", ""))
	}
}

// checkUses asks for the uses of the resources that fill has made.
func (c *ownerCloud) checkUses() {
	kinds := func(user, query string) (found []string) {
		var uses api.Inventory
		require.NoError(c.t, json.Unmarshal([]byte(c.do(user, "GET /v1/uses?kind="+query, "")), &uses))
		for _, g := range uses.Groups {
			found = append(found, g.Kind)
		}
		return found
	}
	for query, want := range map[string]string{
		"image&id=$image":      "instance job-version launch-template",
		"flavor&id=own":        "instance job-version launch-template",
		"keypair&id=mine":      "instance launch-template",
		"network&id=$network":  "instance job-version load-balancer port router vpn",
		"network&id=$public":   "floating-ip router",
		"port&id=$port":        "trunk",
		"volume&id=$volume":    "instance volume-snapshot",
		"volume-type&id=$type": "volume",
	} {
		require.ElementsMatch(c.t, strings.Fields(want), kinds("alice", query), query)
	}
	var behindAddresses []string
	for id := range strings.FieldsSeq(c.do("alice", "floating-ip list -t {{range.}}{{.id|println}}{{end}}", "")) {
		behindAddresses = append(behindAddresses, kinds("admin", "floating-ip&id="+id)...)
	}
	require.Subset(c.t, behindAddresses, []string{"vpn", "nat-gateway"})
	require.Empty(c.t, kinds("demo", "flavor&id=own"), "members see only their own project")
}

func TestRestoreAndDeletionSpareAnotherRegion(t *testing.T) {
	t.Parallel()
	c := newOwnerCloud(t)
	c.do("admin", "operator snapshot save old.snap", "")
	c.addShop()
	c.do("admin", "user disable demo", "")
	c.enter("RegionTwo")
	c.do("alice", "network create -cidr 10.1.0.0/24 -router main web", "")
	c.do("alice", "PUT /v1/jobs/web", `{"groups": [{"name": "g", "flavor": "m1.tiny", "image": "kilonova-guest"}]}`)
	c.do("alice", "instance status web-g-0", "")

	c.enter("RegionOne")
	_, err := c.try("admin", "project delete shop", "")
	require.ErrorContains(t, err, "job in RegionTwo: web")
	require.ErrorContains(t, err, "has instances in region RegionTwo")
	fresh := &ownerCloud{newDev(t, "-driver", "fake"), map[string]string{}}
	for _, target := range []*ownerCloud{c, fresh} {
		_, err = target.try("admin", "operator snapshot restore -allow-running "+filepath.Join(c.dir, "old.snap"), "")
		require.ErrorContains(t, err, "-allow-authority")
	}
	c.do("admin", "operator snapshot restore -allow-authority old.snap", "")
	c.waitLog("this region keeps its identities")
	require.Regexp(t, `RegionTwo .* held .* lacks the projects shop`, c.do("admin", "region list", ""))
	require.ErrorContains(t, second(c.try("admin", "project delete -purge -skip-unreachable demo", "")), "is held")

	c.enter("RegionTwo")
	c.do("alice", "job status web", "")
	require.ErrorContains(t, second(c.try("demo", "instance list", "")), "401")
	c.do("admin", "region follow", "")
	c.waitLog("project=" + c.vars["project"] + " kind=router fate=stays")
	require.Regexp(t, `RegionTwo +instance +1 +stays`, c.do("admin", "project resources $project", ""))
	c.do("admin", "project delete -purge $project", "")
	require.Empty(t, tablesExcept(c.tablesWith("RegionTwo", "project"), auditTables))
}
