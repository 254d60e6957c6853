package command

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"

	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/extensions/security/groups"
)

var securityGroupResource = newResource(resource{word: "security-group", noun: "security group",
	api: (*connection).networkAPI, path: "security-groups", one: "security_group", many: "security_groups",
	ofProject: true})

func init() {
	register(func() *definition {
		return deleteCommand(securityGroupResource,
			"Deletes security groups. It fails while an instance is in the group.", nil)
	})
	register(func() *definition {
		var description string
		return securityGroupResource.command(definition{
			name: "create", usage: "[options] NAME", synopsis: "Create a security group", output: true, min: 1, max: 1,
			prose: "Creates a security group. It lets everything out and nothing in; `kilonova security-group allow` " +
				"adds rules.",
			flags: func(set *flag.FlagSet) { descriptionFlag(set, &description) },
		}, func(ctx context.Context, q *request) error {
			var made groups.SecGroup
			item, err := q.createNamed(ctx, securityGroupResource, object{"description": description})
			if err := cmp.Or(err, item.into(&made)); err != nil {
				return err
			}
			return q.print(viewSecurityGroup(&made), func(w io.Writer) {
				_, _ = fmt.Fprintf(w, "%s  %s\n", made.ID, printable(made.Name))
			})
		})
	})
}
