package command

import (
	"cmp"
	"context"
	"flag"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

func init() {
	register(func() *definition {
		return instanceResource.command(definition{name: "rename", usage: "[options] ID|NAME NEW", min: 2, max: 2,
			synopsis: "Rename an instance", output: true, prose: "Renames an instance. The guest keeps its host name.",
		}, func(ctx context.Context, q *request) error {
			return q.each(ctx, instanceResource, q.args[:1], func(i record) error {
				id := i.text("id")
				_, err := instanceResource.send(ctx, q.in, http.MethodPut, instanceResource.at(id),
					object{"name": q.args[1]})
				if err != nil {
					return err
				}
				return q.finish(ctx, q.connection, q.in.ServiceClient, id, goal{doing: "rename"}, true)
			})
		})
	})
	register(func() *definition {
		c := &instanceUpdate{metadata: keyValues{}, properties: keyValues{}}
		d := instanceChange{verb: "update", synopsis: "Change security groups, metadata, tags and more",
			flags: c.flags, ask: c.ask,
			prose: "Changes the security groups, the metadata and the tags of instances, also of running " +
				"ones. Each option may be given several times. Administrators can also change the machine type " +
				"and image properties of stopped or shelved instances, and refresh their volumes, for the next " +
				"start.\n\n" +
				"    kilonova instance update -add-security-group web -meta tier=front one two"}.command()
		d.check = func() error {
			return usageIf(len(c.metadata)+len(c.properties)+len(c.onPartition)+
				len(slices.Concat(c.join, c.leave, c.unset, c.tag, c.untag, c.refresh)) == 0,
				"nothing to change (want one of the options)")
		}
		return d
	})
}

type instanceUpdate struct {
	join, leave, unset, tag, untag, refresh texts
	metadata, properties                    keyValues
	onPartition                             string
}

func (c *instanceUpdate) flags(set *flag.FlagSet) {
	set.Var(&c.join, "add-security-group", "Put all ports of the instance into this `GROUP`")
	set.Var(&c.leave, "remove-security-group", "Take them out of this `GROUP`")
	set.Var(c.metadata, "meta", "Set metadata, `KEY=VALUE`")
	set.Var(&c.unset, "remove-meta", "Remove the metadata with this `KEY`")
	set.Var(&c.tag, "tag", "Add a `TAG`")
	set.Var(&c.untag, "remove-tag", "Remove a `TAG`")
	set.Func("on-partition", "Set the `POLICY` for the end of the host's lease: keep or stop. With stop the guest "+
		"is rebuilt on another host, with blank local disks", func(policy string) error {
		c.onPartition = policy
		return usageIf(!isOneOf(policy, "keep|stop"), "want keep or stop")
	})
	set.Func("machine-type", "Set the machine `TYPE`, such as q35 or pc-q35-7.2", func(name string) error {
		c.properties["hw_machine_type"] = name
		return nil
	})
	set.Var(c.properties, "image-property", "Set an image property, `KEY=VALUE`; an empty value removes it")
	set.Var(&c.refresh, "refresh-volume", "Replace the attachment of the volume with this `ID` in an external Cinder")
}

func (c *instanceUpdate) ask(ctx context.Context, q *request, i record) (err error) {
	if c.onPartition != "" {
		if err := q.connection.native.SetOnPartition(ctx, i.text("id"), c.onPartition); err != nil {
			return err
		}
	}
	if len(c.properties) > 0 {
		if err := q.connection.native.ChangeImageProperties(ctx, i.text("id"), c.properties); err != nil {
			return err
		}
	}
	for _, volume := range c.refresh {
		if err := q.connection.native.RefreshVolume(ctx, i.text("id"), volume); err != nil {
			return err
		}
	}
	for n, group := range slices.Concat(c.join, c.leave) {
		joins := n < len(c.join)
		if !joins || idPrefix.MatchString(group) { // the Compute API gives no name to the shared group of a stranger
			group, err = q.idOf(ctx, securityGroupResource, group)
		}
		if err == nil {
			err = q.act(ctx, i, pick(joins, "addSecurityGroup", "removeSecurityGroup"), object{"name": group})
		}
		if err != nil {
			return err
		}
	}
	send := func(method, collection string, names texts) {
		for _, name := range names {
			if err = cmp.Or(err, usageIf(strings.Trim(name, ".") == "", "invalid key or tag %q", name)); err == nil {
				err = q.in.call(ctx, method, instanceResource.at(i.text("id"), collection, url.PathEscape(name)),
					nil, nil)
			}
		}
	}
	send(http.MethodDelete, "metadata", c.unset)
	send(http.MethodDelete, "tags", c.untag)
	send(http.MethodPut, "tags", c.tag)
	if err != nil || len(c.metadata) == 0 {
		return err
	}
	return q.in.call(ctx, http.MethodPost, instanceResource.at(i.text("id"), "metadata"),
		object{"metadata": c.metadata}, nil)
}
