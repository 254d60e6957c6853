package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
)

// tenant is a project with a network.
type tenant struct{ token, network string }

// identified is any resource in an answer.
type identified struct{ ID string }

const tokensPath = "/identity/v3/auth/tokens"

// login gets the token of the administrator, and finds the image.
func (l *load) login(ctx context.Context) error {
	domain := object{"id": "default"}
	var issued struct {
		Token struct{ Project, User identified }
	}
	h, err := l.do(ctx, "POST", tokensPath, object{"auth": object{
		"identity": object{"methods": []string{"password"}, "password": object{
			"user": object{"name": "admin", "password": "kilonova", "domain": domain}}},
		"scope": object{"project": object{"name": "admin", "domain": domain}}}}, &issued, http.StatusCreated)
	if err != nil {
		return err
	}
	l.token, l.project, l.user = h.Get("X-Subject-Token"), issued.Token.Project.ID, issued.Token.User.ID
	var images struct{ Images []identified }
	if _, err := l.do(ctx, "GET", "/image/v2/images", nil, &images, http.StatusOK); err != nil {
		return err
	}
	if len(images.Images) == 0 {
		return errors.New("the agent has no image")
	}
	l.image = images.Images[0].ID
	return nil
}

// addTenants creates the projects of the load. Their quotas are large but finite, so that they are checked.
func (l *load) addTenants(ctx context.Context) error {
	var roles struct{ Roles []identified }
	if _, err := l.do(ctx, "GET", "/identity/v3/roles?name=member", nil, &roles, http.StatusOK); err != nil {
		return err
	}
	const plenty = 1 << 30
	for path, limits := range map[string]object{
		"/compute/v2.1": {"instances": plenty, "cores": plenty, "ram": plenty},
		"/volume/v3":    {"volumes": plenty, "gigabytes": plenty},
	} {
		if _, err := l.do(ctx, "PUT", path+"/os-quota-class-sets/default", object{"quota_class_set": limits}, nil,
			http.StatusOK); err != nil {
			return err
		}
	}
	l.tenants = make([]tenant, (l.n+l.perProject-1)/l.perProject)
	_, _, err := each(len(l.tenants), l.clients, func(i int) (err error) {
		l.tenants[i], err = l.addTenant(ctx, fmt.Sprint("load-", i), roles.Roles[0].ID)
		return err
	})
	return err
}

func (l *load) addTenant(ctx context.Context, name, role string) (t tenant, err error) {
	var made struct{ Project, Network identified }
	var header http.Header
	send := func(token, method, path string, body, into any, want int) {
		if err == nil {
			header, err = l.doAs(ctx, token, method, path, body, into, want)
		}
	}
	send(l.token, "POST", "/identity/v3/projects", object{"project": object{"name": name}}, &made, http.StatusCreated)
	project := made.Project.ID
	send(l.token, "PUT", "/identity/v3/projects/"+project+"/users/"+l.user+"/roles/"+role, nil, nil,
		http.StatusNoContent)
	send(l.token, "PUT", "/network/v2.0/quotas/"+project, object{"quota": object{"port": 1 << 30}}, nil, http.StatusOK)
	send("", "POST", tokensPath+"?nocatalog", object{"auth": object{"scope": object{"project": object{"id": project}},
		"identity": object{"methods": []string{"token"}, "token": object{"id": l.token}}}}, nil, http.StatusCreated)
	t.token = header.Get("X-Subject-Token")
	send(t.token, "POST", "/network/v2.0/networks", object{"network": object{"name": name}}, &made, http.StatusCreated)
	t.network = made.Network.ID
	send(t.token, "POST", "/network/v2.0/subnets", object{"subnet": object{"network_id": t.network, "ip_version": 4,
		"cidr": "10.0.0.0/8"}}, nil, http.StatusCreated)
	return t, err
}
