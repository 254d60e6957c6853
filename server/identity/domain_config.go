package identity

// The configuration of a domain is stored and served for clients that expect it. It has no effect,
// because the users and groups of all domains are in the state of the cluster.

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/identities"
	"github.com/kilonova-cloud/kilonova/nomadlike/fsm"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/server/policy"
)

// The rules for the configuration of domains.
var (
	RuleGetDomainConfig    = policy.Define("identity:get_domain_config", AdminOrReader)
	RuleCreateDomainConfig = policy.Define("identity:create_domain_config", Admin)
	RuleUpdateDomainConfig = policy.Define("identity:update_domain_config", Admin)
	RuleDeleteDomainConfig = policy.Define("identity:delete_domain_config", Admin)
)

// maxConfigBytes limits the sum of the values in the configuration of a domain.
const maxConfigBytes = 64 << 10

// ConfigOptions lists by group the options of a domain's configuration that can be read
// (keystone/resource/core.py).
var ConfigOptions = map[string][]string{
	"identity": {"driver", "list_limit"},
	"ldap": {"url", "user", "suffix", "query_scope", "page_size", "alias_dereferencing", "debug_level",
		"chase_referrals", "user_tree_dn", "user_filter",
		"user_objectclass", "user_id_attribute", "user_name_attribute", "user_mail_attribute",
		"user_description_attribute", "user_pass_attribute",
		"user_enabled_attribute", "user_enabled_invert", "user_enabled_mask", "user_enabled_default",
		"user_attribute_ignore",
		"user_default_project_id_attribute", "user_enabled_emulation", "user_enabled_emulation_dn",
		"user_enabled_emulation_use_group_config",
		"user_additional_attribute_mapping", "group_tree_dn", "group_filter", "group_objectclass", "group_id_attribute",
		"group_name_attribute",
		"group_members_are_ids", "group_member_attribute", "group_desc_attribute", "group_attribute_ignore",
		"group_additional_attribute_mapping",
		"tls_cacertfile", "tls_cacertdir", "use_tls", "tls_req_cert", "use_pool", "pool_size", "pool_retry_max",
		"pool_retry_delay",
		"pool_connection_timeout", "pool_connection_lifetime", "use_auth_pool", "auth_pool_size",
		"auth_pool_connection_lifetime"},
}

// ConfigPath names the configuration of a domain, one of its groups, or an option in that group.
type ConfigPath struct {
	Domain        structs.DomainID
	Group, Option string // "" is all
}

// Config has the JSON values of options by group and name, without sensitive options.
type Config map[string]map[string]json.RawMessage

// InvalidConfig returns Keystone's error for a configuration that it does not accept.
func InvalidConfig(reason string, args ...any) error {
	return structs.Errorf(structs.KindForbidden, "Invalid domain specific configuration: "+reason+".", args...)
}

// SensitiveOption reports whether an option can be written but not read.
func SensitiveOption(group, option string) bool { return group == "ldap" && option == "password" }

// CheckConfigOption returns an error if Keystone has no such group or option. "" is all.
func CheckConfigOption(group, option string) error {
	if group != "" && option == "" {
		return checkConfigGroup(group)
	}
	if group != "" {
		return checkOption(group, option)
	}
	return nil
}

func checkConfigGroup(group string) error {
	if ConfigOptions[group] == nil {
		return InvalidConfig("Group %s is not supported for domain specific configurations", group)
	}
	return nil
}

func checkOption(group, option string) error {
	if err := checkConfigGroup(group); err != nil {
		return err
	}
	if !slices.Contains(ConfigOptions[group], option) && !SensitiveOption(group, option) {
		return InvalidConfig("Option %s in group %s is not supported for domain specific configurations", option, group)
	}
	return nil
}

func (p ConfigPath) covers(o identities.DomainOption) bool {
	return (p.Group == "" || p.Group == o.Group) && (p.Option == "" || p.Option == o.Name)
}

func (p ConfigPath) notFound() error {
	what := "any options"
	if p.Option != "" {
		what = "option " + p.Option + " in group " + p.Group
	} else if p.Group != "" {
		what = "group " + p.Group
	}
	return structs.Errorf(structs.KindNotFound, "Could not find %s in domain configuration for domain %s.", what,
		p.Domain)
}

// read checks the path and returns a copy of the domain's whole configuration, which may be empty.
func (p ConfigPath) read(st state.Reader) (identities.DomainConfig, error) {
	c := identities.DomainConfig{DomainID: p.Domain}
	if identities.GetDomain(st, p.Domain) == nil {
		return c, NotFound("domain", p.Domain)
	}
	if stored := identities.GetDomainConfig(st, p.Domain); stored != nil {
		c.Meta, c.Options = stored.Meta, slices.Clone(stored.Options)
	}
	return c, CheckConfigOption(p.Group, p.Option)
}

// readable returns the options that the path covers and that are not sensitive.
func (p ConfigPath) readable(options []identities.DomainOption) Config {
	out := Config{}
	for _, o := range options {
		if !p.covers(o) || SensitiveOption(o.Group, o.Name) {
			continue
		}
		if out[o.Group] == nil {
			out[o.Group] = map[string]json.RawMessage{}
		}
		out[o.Group][o.Name] = o.Value
	}
	return out
}

// parseConfig validates the options of a request, which are JSON objects by group. It drops the
// values of sensitive options, so that they reach neither the log nor the state.
func parseConfig(groups map[string]json.RawMessage) (options []identities.DomainOption, err error) {
	if len(groups) == 0 {
		return nil, InvalidConfig("No options specified")
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		var values map[string]json.RawMessage
		if json.Unmarshal(groups[group], &values) != nil || len(values) == 0 {
			return nil, InvalidConfig("The value of group %s specified in the config should be a dictionary of options",
				group)
		}
		for _, name := range slices.Sorted(maps.Keys(values)) {
			if err := checkOption(group, name); err != nil {
				return nil, err
			}
			o := identities.DomainOption{Group: group, Name: name}
			if !SensitiveOption(group, name) {
				o.Value = values[name]
			}
			options = append(options, o)
		}
	}
	return options, nil
}

// DomainConfig returns the options that a path covers, and an error of KindNotFound if there are
// none.
func (s *Service) DomainConfig(ctx context.Context, caller policy.Caller, p ConfigPath) (Config, error) {
	if err := caller.Authorize(RuleGetDomainConfig, caller.Own()); err != nil {
		return nil, err
	}
	st, err := s.core.Read(ctx)
	if err != nil {
		return nil, err
	}
	c, err := p.read(st)
	if err != nil {
		return nil, err
	}
	found := p.readable(c.Options)
	if len(found) == 0 {
		return nil, p.notFound()
	}
	return found, nil
}

// SetDomainConfig replaces the configuration of a domain by groups, which has a JSON object of
// options for each group. created reports that the domain had none.
func (s *Service) SetDomainConfig(ctx context.Context, caller policy.Caller, id structs.DomainID,
	groups map[string]json.RawMessage) (config Config, created bool, err error) {
	config, err = s.changeConfig(ctx, caller, RuleCreateDomainConfig, ConfigPath{Domain: id},
		func(old []identities.DomainOption) ([]identities.DomainOption, error) {
			created = len(old) == 0
			return parseConfig(groups)
		})
	return config, created, err
}

// UpdateDomainConfig sets the options in groups, keeps the others, and returns the whole
// configuration. If the path names a group or an option, it must exist and groups must have nothing
// else.
func (s *Service) UpdateDomainConfig(ctx context.Context, caller policy.Caller, p ConfigPath,
	groups map[string]json.RawMessage) (Config, error) {
	return s.changeConfig(ctx, caller, RuleUpdateDomainConfig, p,
		func(options []identities.DomainOption) ([]identities.DomainOption, error) {
			changes, err := parseConfig(groups)
			if err != nil {
				return nil, err
			}
			if slices.ContainsFunc(changes, func(o identities.DomainOption) bool { return !p.covers(o) }) {
				return nil, p.exceeded()
			}
			if p.Group != "" && !slices.ContainsFunc(options, p.covers) {
				return nil, p.notFound()
			}
			for _, o := range changes {
				options = append(slices.DeleteFunc(options, ConfigPath{Group: o.Group, Option: o.Name}.covers), o)
			}
			return options, nil
		})
}

// exceeded returns the error for an update with options that the path does not cover.
func (p ConfigPath) exceeded() error {
	if p.Option != "" {
		return InvalidConfig("Trying to update option %s in group %s, so that, and only that, option must be "+
			"specified in the config", p.Option, p.Group)
	}
	return InvalidConfig("Trying to update group %s, so that, and only that, group must be specified in the config",
		p.Group)
}

// DeleteDomainConfig removes the options that a path covers. A group or an option must exist.
func (s *Service) DeleteDomainConfig(ctx context.Context, caller policy.Caller, p ConfigPath) error {
	_, err := s.changeConfig(ctx, caller, RuleDeleteDomainConfig, p,
		func(options []identities.DomainOption) ([]identities.DomainOption, error) {
			if p.Group != "" && !slices.ContainsFunc(options, p.covers) {
				return nil, p.notFound()
			}
			return slices.DeleteFunc(options, p.covers), nil
		})
	return err
}

// changeConfig stores the options that edit makes of the present ones, and returns them. It calls
// edit again after a concurrent change.
func (s *Service) changeConfig(ctx context.Context, caller policy.Caller, rule *policy.Rule, p ConfigPath,
	edit func([]identities.DomainOption) ([]identities.DomainOption, error)) (Config, error) {
	if err := caller.Authorize(rule, caller.Own()); err != nil {
		return nil, err
	}
	return fsm.Retry(ctx, s.core, func(st state.Reader) (Config, error) {
		c, err := p.read(st)
		if err != nil {
			return nil, err
		}
		if c.Options, err = edit(c.Options); err != nil {
			return nil, err
		}
		if len(c.Options) == 0 && c.ModifyIndex == 0 {
			return Config{}, nil // nothing to remove, which also works with an older log format
		}
		size := 0
		for _, o := range c.Options {
			size += len(o.Value)
		}
		if size > maxConfigBytes {
			return nil, InvalidConfig("The values have %d bytes, and the limit is %d", size, maxConfigBytes)
		}
		_, err = identities.DomainConfigWrite.Propose(ctx, s.core, &identities.DomainConfigWriteRequest{
			Config: c, Index: c.ModifyIndex})
		return ConfigPath{}.readable(c.Options), err
	})
}
