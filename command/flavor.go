package command

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"net/http"
	"net/url"
)

var flavorResource = newResource(resource{word: "flavor", noun: "flavor", api: (*connection).computeAPI,
	path: "flavors", one: "flavor", many: "flavors", detail: true,
	byName: func(string) url.Values { return url.Values{"is_public": {"None"}} }})

type flavorView struct {
	ID           string            `json:"id" column:"ID"`
	Name         string            `json:"name" column:"Name"`
	VCPUs        int               `json:"vcpus" column:"VCPUs"`
	MemoryMiB    int               `json:"memory_mib" api:"ram" column:"Memory MiB"`
	DiskGiB      int               `json:"disk_gib" api:"disk" column:"Disk GiB"`
	EphemeralGiB int               `json:"ephemeral_gib" api:"OS-FLV-EXT-DATA:ephemeral"`
	SwapMiB      int               `json:"swap_mib" api:"swap"`
	Public       bool              `json:"public" api:"os-flavor-access:is_public" column:"Public"`
	Description  string            `json:"description"`
	ExtraSpecs   map[string]string `json:"extra_specs"`
}

func init() {
	registerParent(groupUse, "flavor", "Manage the sizes of instances",
		"Manages flavors: the sizes that instances can have.")
	register(flavorList)
	register(flavorCreate)
	register(func() *definition { return statusCommand[flavorView](flavorResource) })
	register(func() *definition {
		return deleteCommand(flavorResource, "Deletes flavors; for administrators. Instances keep their size.", nil)
	})
}

func flavorList() *definition {
	var all bool
	return flavorResource.command(definition{name: "list", synopsis: "List flavors", output: true,
		prose: "Lists the flavors that the project may use.",
		flags: func(set *flag.FlagSet) { allProjectsFlag(set, flavorResource, &all) },
	}, func(ctx context.Context, q *request) error {
		var query url.Values
		if all {
			query = flavorResource.query("")
		}
		items, err := flavorResource.list(ctx, q.in, query, true)
		if err != nil {
			return err
		}
		return printList[flavorView](q.session, items)
	})
}

func flavorCreate() *definition {
	v, specs, projects := flavorView{}, keyValues{}, texts{}
	return flavorResource.command(definition{name: "create", usage: "-memory=MIB -disk=GIB [options] NAME",
		synopsis: "Create a flavor", output: true, min: 1, max: 1,
		prose: "Creates a flavor; for administrators.\n\n" +
			"    kilonova flavor create -vcpus 2 -memory 4096 -disk 40 medium",
		flags: func(set *flag.FlagSet) {
			set.IntVar(&v.VCPUs, "vcpus", 1, "`NUMBER` of virtual CPUs")
			set.IntVar(&v.MemoryMiB, "memory", 0, "Memory in `MIB`; required")
			set.IntVar(&v.DiskGiB, "disk", 0, "Root disk in `GIB`; required. 0 is for instances that boot from volumes")
			set.IntVar(&v.EphemeralGiB, "ephemeral", 0, "A second disk in `GIB`")
			set.IntVar(&v.SwapMiB, "swap", 0, "A swap disk in `MIB`")
			set.StringVar(&v.ID, "id", "", "The flavor's `ID`. Default: a UUID")
			set.Var(specs, "spec", "An extra spec, `KEY=VALUE`. May be given several times")
			set.Var(&projects, "project", "Let only this `PROJECT` use the flavor. May be given several times")
			descriptionFlag(set, &v.Description)
		},
		required: []string{"memory", "disk"},
	}, func(ctx context.Context, q *request) error {
		item, err := q.createNamed(ctx, flavorResource, object{"id": v.ID, "vcpus": v.VCPUs, "ram": v.MemoryMiB,
			"disk": v.DiskGiB, "OS-FLV-EXT-DATA:ephemeral": v.EphemeralGiB, "swap": v.SwapMiB,
			"description": v.Description, "os-flavor-access:is_public": len(projects) == 0})
		if err != nil {
			return err
		}
		if err := q.completeFlavor(ctx, item.text("id"), specs, projects); err != nil {
			return errors.Join(err, flavorResource.remove(context.WithoutCancel(ctx), q.in, item))
		}
		item["extra_specs"], _ = json.Marshal(specs)
		return printItem[flavorView](q.session, flavorResource, item)
	})
}

// completeFlavor sets what the request that creates a flavor cannot have.
func (q *request) completeFlavor(ctx context.Context, id string, specs keyValues, projects []string) error {
	for _, asked := range projects {
		project, err := q.idOf(ctx, projectResource, asked)
		if err != nil {
			return err
		}
		access := object{"addTenantAccess": object{"tenant": project}}
		if err := q.in.call(ctx, http.MethodPost, flavorResource.at(id, "action"), access, nil); err != nil {
			return err
		}
	}
	if len(specs) == 0 {
		return nil
	}
	return q.in.call(ctx, http.MethodPost, flavorResource.at(id, "os-extra_specs"), object{"extra_specs": specs}, nil)
}
