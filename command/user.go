package command

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"net/http"
)

var userResource = newResource(resource{word: "user", noun: "user", api: (*connection).identityAPI, path: "users",
	one: "user", many: "users", anyCase: true})

type userView struct {
	ID               string `json:"id" column:"ID"`
	Name             string `json:"name" column:"Name"`
	DomainID         string `json:"domain_id" column:"Domain"`
	Enabled          bool   `json:"enabled" column:"Enabled"`
	Email            string `json:"email" column:"Email"`
	Description      string `json:"description"`
	DefaultProjectID string `json:"default_project_id"`
	PasswordExpires  string `json:"password_expires_at"`
}

func init() {
	registerParent(groupOperate, "user", "Manage users and their passwords",
		"Manages users. A user can work in the projects in which it has a role.")
	register(func() *definition { return listCommand[userView](userResource, "Lists users; for administrators.") })
	register(func() *definition { return statusCommand[userView](userResource) })
	register(func() *definition {
		return deleteCommand(userResource, "Deletes users with their key pairs, and revokes their client "+
			"certificates; for administrators. Their instances stay. Their jobs need another member to run them.",
			deleteUser)
	})
	register(func() *definition { return enableCommand(userResource, true) })
	register(func() *definition { return enableCommand(userResource, false) })
	register(userCreate)
	register(userPassword)
}

func userCreate() *definition {
	var domain, project, role, email, description string
	var password newPassword
	var reach roleReach
	return userResource.command(definition{name: "create", usage: "[options] NAME", synopsis: "Create a user",
		output: true, min: 1, max: 1,
		prose: "Creates a user, and asks for its password; for administrators. With -project the user can work there " +
			"at once.\n\n    kilonova user create -project shop alice",
		flags: func(set *flag.FlagSet) {
			set.StringVar(&project, "project", "", "Make it the user's default `PROJECT`, and grant -role on it")
			set.StringVar(&role, "role", "", "The `ROLE` on -project. Default: member")
			set.StringVar(&email, "email", "", "The user's `ADDRESS`")
			domainFlag(set, &domain)
			descriptionFlag(set, &description)
			password.register(set)
			reach.register(set)
		},
		check: func() error { return usageIf(role != "" && project == "", "-role needs -project") },
	}, func(ctx context.Context, q *request) error {
		domainID, err := q.idOf(ctx, domainResource, domain)
		if err != nil {
			return err
		}
		var projectID, roleID string
		if project != "" {
			in, err1 := projectResource.find(ctx, q.in, project)
			granted, err2 := roleResource.find(ctx, q.in, cmp.Or(role, "member"))
			if err := cmp.Or(err1, err2); err != nil {
				return err
			}
			if err := reach.check(ctx, q, granted, in); err != nil {
				return err
			}
			projectID, roleID = in.text("id"), granted.text("id")
		}
		secret, err := password.read(ctx, q.session, q.args[0])
		if err != nil {
			return err
		}
		user, err := userResource.create(ctx, q.in, given(object{"name": q.args[0], "password": secret, "email": email,
			"description": description, "domain_id": domainID, "default_project_id": projectID}))
		if err != nil {
			return err
		}
		if project != "" {
			grant := projectResource.at(projectID, userResource.at(user.text("id")), roleResource.at(roleID))
			if err := q.in.call(ctx, http.MethodPut, grant, nil, nil); err != nil {
				return errors.Join(err, userResource.remove(context.WithoutCancel(ctx), q.in, user))
			}
		}
		return printItem[userView](q.session, userResource, user)
	})
}

func userPassword() *definition {
	var password newPassword
	return userResource.command(definition{name: "password", usage: "[options] [ID|NAME]", max: 1,
		synopsis: "Change a password", flags: password.register,
		prose: "Asks for a new password and sets it: your own, or as an administrator that of another user. The " +
			"user's tokens become invalid. Change your clouds.yaml or openrc afterwards.",
	}, func(ctx context.Context, q *request) (err error) {
		user, own := q.token().User, q.token().User.ID
		if len(q.args) > 0 && q.args[0] != user.Name && q.args[0] != own {
			item, err := userResource.find(ctx, q.in, q.args[0])
			if err != nil {
				return err
			}
			user.ID, user.Name = item.text("id"), item.text("name")
		}
		secret, err := password.read(ctx, q.session, user.Name)
		if err != nil {
			return err
		}
		method, path, fields := http.MethodPatch, userResource.at(user.ID), object{"password": secret}
		if user.ID == own {
			if q.password == "" {
				return errors.New("your own password can only be changed after a login with the present one")
			}
			method, path, fields["original_password"] = http.MethodPost, path+"/password", q.password
		}
		if err = q.in.call(ctx, method, path, object{"user": fields}, nil); err == nil {
			q.notef("Changed: the password of %s.", printable(user.Name))
		}
		return err
	})
}

// newPassword is the source of a password to set. No flag has the password itself, because other users
// can see the arguments of a process.
type newPassword struct{ stdin bool }

func (p *newPassword) register(set *flag.FlagSet) {
	set.BoolVar(&p.stdin, "password-stdin", false, "Read the password from the first line of stdin instead of asking")
}

func (p *newPassword) read(ctx context.Context, s *session, user string) (string, error) {
	if p.stdin {
		return s.passwordLine()
	}
	first, err := s.askPassword(ctx, "New password of "+user)
	if errors.Is(err, errNoTerminal) {
		return "", usagef("no password: %v (want -password-stdin)", err)
	} else if err != nil {
		return "", err
	}
	second, err := s.askPassword(ctx, "Repeat it")
	if err == nil && (first != second || first == "") {
		err = errors.New("the passwords differ or are empty; nothing was changed")
	}
	return first, err
}
