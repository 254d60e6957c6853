package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/gophercloud/gophercloud/v2"
)

// quotaAPI is the place of the quotas of one API.
type quotaAPI struct {
	name      string
	api       func(*connection) (*service, error)
	path, key string
	usage     string // after the project: what adds the usage
}

var quotaAPIs = []quotaAPI{
	{"compute", (*connection).computeAPI, "os-quota-sets/", "quota_set", "/detail"},
	{"network", (*connection).networkAPI, "quotas/", "quota", "/details"},
	{"volume", (*connection).volumeAPI, "os-quota-sets/", "quota_set", "?usage=true"},
}

type quotaView struct {
	Service string `json:"service"`
	Name    string `json:"name"`
	Used    int64  `json:"used"`
	Limit   int64  `json:"limit"` // -1 is none
}

func init() {
	registerParent(groupOperate, "quota", "Show and set the limits of projects",
		"Shows and sets how much of each resource a project can have.")
	register(func() *definition {
		return quotaCommand(definition{name: "list", usage: "[options] [PROJECT]", max: 1, output: true,
			synopsis: "List the limits of a project and their use",
			prose:    "Lists the quotas of a project, by default of your own. ram is in MiB. The limit -1 is none.",
		}, func(_ context.Context, q *request, _ string, all []quotaView) error {
			rows := [][]string{{"Service", "Name", "Used", "Limit"}}
			for _, v := range all {
				rows = append(rows, []string{v.Service, v.Name, fmt.Sprint(v.Used), fmt.Sprint(v.Limit)})
			}
			return q.print(all, func(w io.Writer) { table(w, rows) })
		})
	})
	register(func() *definition {
		return quotaCommand(definition{name: "set", usage: "[options] PROJECT NAME=LIMIT...", min: 2, max: -1,
			synopsis: "Set limits of a project",
			prose: "Sets quotas; for administrators. `kilonova quota list` has the names. The limit -1 is none.\n\n" +
				"    kilonova quota set shop instances=20 ram=65536 gigabytes=500 floatingip=5",
		}, setQuotas)
	})
	register(func() *definition {
		return quotaCommand(definition{name: "reset", usage: "[options] PROJECT", min: 1, max: 1,
			synopsis: "Give a project the default limits", prose: "Removes what `kilonova quota set` has set.",
		}, func(ctx context.Context, q *request, project string, _ []quotaView) error {
			return q.resetQuotas(ctx, project)
		})
	})
}

// quotaCommand gives run the id and the quotas of the project in the first argument.
func quotaCommand(d definition, run func(context.Context, *request, string, []quotaView) error) *definition {
	quotas := resource{word: "quota", api: (*connection).identityAPI}
	return quotas.command(d, func(ctx context.Context, q *request) error {
		project := q.in.project
		if len(q.args) > 0 {
			item, err := projectResource.find(ctx, q.in, q.args[0])
			if err != nil {
				return err
			}
			project = item.text("id")
		} else if project == "" {
			return usagef("missing PROJECT: the login has none")
		}
		project = url.PathEscape(project)
		all, err := q.quotas(ctx, project)
		if err != nil {
			return err
		}
		return run(ctx, q, project, all)
	})
}

func (c *connection) resetQuotas(ctx context.Context, project string) error {
	return c.eachQuotaAPI(func(a quotaAPI, in *service) error {
		return unlessGone(in.call(ctx, http.MethodDelete, a.path+project, nil, nil)) // Neutron has none unless set
	})
}

// eachQuotaAPI passes over the APIs that the cloud lacks.
func (c *connection) eachQuotaAPI(do func(quotaAPI, *service) error) error {
	for _, a := range quotaAPIs {
		in, err := a.api(c)
		if errors.As(err, new(*gophercloud.ErrEndpointNotFound)) {
			continue
		}
		if err == nil {
			err = do(a, in)
		}
		if err != nil {
			return fmt.Errorf("%s quotas: %w", a.name, err)
		}
	}
	return nil
}

func (c *connection) quotas(ctx context.Context, project string) (all []quotaView, err error) {
	err = c.eachQuotaAPI(func(a quotaAPI, in *service) error {
		var answer map[string]record
		err := in.call(ctx, http.MethodGet, a.path+project+a.usage, nil, &answer)
		for _, name := range slices.Sorted(maps.Keys(answer[a.key])) {
			var numbers map[string]int64
			if json.Unmarshal(answer[a.key][name], &numbers) == nil { // not the project's id
				all = append(all, quotaView{a.name, name, numbers["in_use"] + numbers["used"], numbers["limit"]})
			}
		}
		return err
	})
	return all, err
}

func setQuotas(ctx context.Context, q *request, project string, all []quotaView) error {
	changes := map[string]object{}
	for _, pair := range q.args[1:] {
		name, text, _ := strings.Cut(pair, "=")
		limit, err := strconv.ParseInt(text, 10, 32)
		if err != nil || limit < -1 {
			return usagef("invalid quota %q (want NAME=LIMIT with a number from -1, for example cores=20)", pair)
		}
		at := slices.IndexFunc(all, func(v quotaView) bool { return v.Name == name })
		if at < 0 {
			return usagef("unknown quota %q (want a name of `kilonova quota list`)", name)
		}
		if changes[all[at].Service] == nil {
			changes[all[at].Service] = object{}
		}
		changes[all[at].Service][name] = limit
	}
	return q.eachQuotaAPI(func(a quotaAPI, in *service) error {
		if changes[a.name] == nil {
			return nil
		}
		err := in.call(ctx, http.MethodPut, a.path+project, object{a.key: changes[a.name]}, nil)
		if err == nil {
			q.notef("Set: %s.", cellText(changes[a.name]))
		}
		return err
	})
}
