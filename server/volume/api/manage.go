package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/httpapi/body"
	"github.com/kilonova-cloud/kilonova/server/policy"
	"github.com/kilonova-cloud/kilonova/server/volume"
)

func (s service) manageRoutes() []httpapi.Route {
	return slices.Concat(s.manageRoutesAt("/os-volume-manage", "/os-snapshot-manage"),
		from(8, s.manageRoutesAt("/manageable_volumes", "/manageable_snapshots")),
		actions("/volumes", action{name: "os-unmanage", rule: volume.RuleUnmanage, handle: byID(s.Unmanage)}),
		actions("/snapshots", action{name: "os-unmanage", rule: volume.RuleUnmanageSnapshot,
			handle: byID(s.UnmanageSnapshot)}))
}

func (s service) manageRoutesAt(ofVolumes, ofSnapshots string) []httpapi.Route {
	const ref = `{"type": ["object", "string"]}`
	listVolumes := listManageable("manageable-volumes", s.ManageableVolumes)
	listSnapshots := listManageable("manageable-snapshots", s.ManageableSnapshots)
	return []httpapi.Route{
		{Method: http.MethodGet, Path: ofVolumes, Rule: volume.RuleListManageable, Handler: listVolumes},
		{Method: http.MethodGet, Path: ofVolumes + "/detail", Rule: volume.RuleListManageable, Handler: listVolumes},
		{Method: http.MethodPost, Path: ofVolumes, Rule: volume.RuleManage, Status: http.StatusAccepted,
			Body: fields{"ref!": ref, "host": aTextOrNull, "cluster": since(16, aTextOrNull), "name": aTextOrNull,
				"description": aTextOrNull, "availability_zone": aTextOrNull, "volume_type": aTextOrNull,
				"bootable": aBool, "metadata": orNull(aMetadata)}.in("volume"), Handler: withBody("volume", s.manage)},
		{Method: http.MethodGet, Path: ofSnapshots, Rule: volume.RuleListManageableSnapshots, Handler: listSnapshots},
		{Method: http.MethodGet, Path: ofSnapshots + "/detail", Rule: volume.RuleListManageableSnapshots,
			Handler: listSnapshots},
		{Method: http.MethodPost, Path: ofSnapshots, Rule: volume.RuleManageSnapshot, Status: http.StatusAccepted,
			Body: fields{"ref!": orNull(ref), "volume_id!": aUUID, "name": aTextOrNull, "description": aTextOrNull,
				"metadata": orNull(aMetadata)}.in("snapshot"), Handler: withBody("snapshot", s.manageSnapshot)},
	}
}

// referenceKey is the key of a name in a reference.
const referenceKey = "source-name"

// referenceName returns the name in a reference, which is an object or the name itself.
func referenceName(ref []byte) (string, error) {
	var name string
	var keys map[string]string
	if json.Unmarshal(ref, &name) != nil && json.Unmarshal(ref, &keys) == nil {
		name = keys[referenceKey]
	}
	if name == "" {
		return "", httpapi.BadRequest(`Invalid reference (want {"source-name": NAME}).`)
	}
	return name, nil
}

func checkHost(host, cluster string) error {
	if host == "" || cluster != "" {
		return httpapi.BadRequest("Specify a host such as HOST@STORE#STORE. There are no clusters.")
	}
	return nil
}

func listManageable(key string,
	list func(context.Context, policy.Caller, string) ([]*volume.Manageable, error)) httpapi.Handler {
	return func(r *httpapi.Request) (any, error) {
		q := r.Query()
		page, pageErr := r.Page()
		compare, orderErr := manageableOrder(r)
		if err := cmp.Or(checkHost(q.Get("host"), q.Get("cluster")), pageErr, orderErr); err != nil {
			return nil, err
		}
		all, err := list(r.Context(), r.Caller, q.Get("host"))
		if err != nil {
			return nil, err
		}
		if slices.SortFunc(all, compare); page.Marker != "" {
			name, _ := referenceName([]byte(page.Marker))
			i := slices.IndexFunc(all, func(m *volume.Manageable) bool { return m.Name == cmp.Or(name, page.Marker) })
			if i < 0 {
				return nil, httpapi.BadRequest("Invalid input received: marker not found: %s", page.Marker)
			}
			all = all[i+1:]
		}
		all = all[min(page.Offset, len(all)):]
		return object{key: viewAll(all[:min(page.Limit, len(all))], func(m *volume.Manageable) object {
			return viewManageable(r, m)
		})}, nil
	}
}

// manageableOrder returns the comparison that the query asks for, by default that of the references.
func manageableOrder(r *httpapi.Request) (func(a, b *volume.Manageable) int, error) {
	q := r.Query()
	if !q.Has("sort") && !q.Has("sort_key") {
		q = map[string][]string{"sort_key": {"reference"}, "sort_dir": q["sort_dir"]}
	}
	keys, err := sortKeys(q)
	keys = keys[:max(len(keys)-2, 0)] // without the keys of records
	for _, k := range keys {
		if k.name != "reference" && k.name != "size" {
			return nil, httpapi.BadRequest("Invalid sort keys passed: %s (want reference or size).", k.name)
		}
	}
	return func(a, b *volume.Manageable) (order int) {
		for _, k := range keys {
			if k.name == "size" {
				order = cmp.Or(order, k.sign*cmp.Compare(a.SizeGiB, b.SizeGiB))
			} else {
				order = cmp.Or(order, k.sign*cmp.Compare(a.Name, b.Name))
			}
		}
		return cmp.Or(order, cmp.Compare(a.Name, b.Name), cmp.Compare(a.VolumeID, b.VolumeID))
	}, err
}

func viewManageable(r *httpapi.Request, m *volume.Manageable) object {
	o := object{"reference": object{referenceKey: m.Name}, "size": m.SizeGiB, "safe_to_manage": m.Unsafe == ""}
	if m.VolumeID != "" {
		o["source_reference"] = object{referenceKey: m.VolumeID}
	}
	if strings.HasSuffix(r.Route.Path, "/detail") {
		o["reason_not_safe"], o["cinder_id"], o["extra_info"] = nullable(m.Unsafe), nullable(m.ID), nil
	}
	return o
}

type manageBody struct {
	labels
	migrateBody
	Ref      json.RawMessage   `json:"ref"`
	Metadata map[string]string `json:"metadata"`
	Zone     string            `json:"availability_zone"`
	Type     string            `json:"volume_type"`
	Bootable body.FlexBool     `json:"bootable"`
	VolumeID structs.VolumeID  `json:"volume_id"`
}

func (s service) manage(r *httpapi.Request, b manageBody) (any, error) {
	name, err := referenceName(b.Ref)
	if err := cmp.Or(checkHost(b.Host, b.Cluster), err); err != nil {
		return nil, err
	}
	v, err := s.Manage(r.Context(), r.Caller, b.Host, name, volume.Spec{Name: b.name(), Description: b.description(),
		Type: b.Type, Zone: b.Zone, Metadata: b.Metadata}, bool(b.Bootable))
	if err != nil {
		return nil, err
	}
	return object{"volume": viewVolume(r, r.Core.Stale(), v)}, nil
}

func (s service) manageSnapshot(r *httpapi.Request, b manageBody) (any, error) {
	name, err := referenceName(b.Ref)
	if err != nil {
		return nil, s.afterPolicy(r, b.VolumeID, err)
	}
	snap, err := s.ManageSnapshot(r.Context(), r.Caller, name, volume.SnapshotSpec{VolumeID: b.VolumeID, Name: b.name(),
		Description: b.description(), Metadata: b.Metadata})
	if err != nil {
		return nil, err
	}
	return object{"snapshot": viewSnapshot(r, snap)}, nil
}
