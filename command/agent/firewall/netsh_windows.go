package firewall

import "golang.org/x/sys/windows/registry"

// windowsRules returns the rules of this machine and of its group policies.
func windowsRules() (rules []string) {
	for _, path := range []string{
		`SYSTEM\CurrentControlSet\Services\SharedAccess\Parameters\FirewallPolicy\FirewallRules`,
		`SOFTWARE\Policies\Microsoft\WindowsFirewall\FirewallRules`,
	} {
		key, err := registry.OpenKey(registry.LOCAL_MACHINE, path, registry.QUERY_VALUE)
		if err != nil {
			continue
		}
		names, _ := key.ReadValueNames(0)
		for _, name := range names {
			rule, _, _ := key.GetStringValue(name)
			rules = append(rules, rule)
		}
		_ = key.Close()
	}
	return rules
}
