package simulator

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/drivers/hyperv/wmi"
)

func TestSchemaIsImplemented(t *testing.T) {
	t.Parallel()
	for _, c := range classes {
		for name, m := range c.methods {
			require.NotNil(t, methods[m.class][name], "%s.%s", c.name, name)
		}
	}
	for name := range associations {
		require.Contains(t, schemaText, "\t"+name+"\t")
	}
}

func TestQuery(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{Name: "HV", Switches: []string{awkward, "a_c", "abc"}})
	for where, want := range map[string]int{
		"ElementName = " + wmi.Quote(awkward):                         1,
		"ElementName LIKE " + wmi.Prefix(awkward):                     1,
		"ElementName LIKE " + wmi.Prefix("A_"):                        1,
		"elementname like 'a_c'":                                      2,
		`ElementName = "ABC" OR ElementName = 'a_c' AND Name IS NULL`: 1,
		"NOT (ElementName LIKE '[a-b]%') AND EnabledState >= 2":       2,
		"EnabledState <> 2 OR Caption IS NOT NULL":                    0,
	} {
		require.Len(t, l.all(switchClass+" WHERE "+where), want, where)
	}
	require.Len(t, l.all("CIM_ComputerSystem"), 5)
	require.Len(t, l.all(processor.class), 1, "the template")

	host := l.query(wmi.Virtualization, "SELECT elementName, ProcessID FROM "+systemClass)
	values := wmi.Values{"ElementName": "HV", "ProcessID": nil}
	require.Equal(t, []wmi.Object{{Class: systemClass, Values: values, Bits: host[0].Bits}}, host)
	require.EqualValues(t,
		`\\HV\root\virtualization\v2:Msvm_ComputerSystem.CreationClassName="Msvm_ComputerSystem",Name="HV"`,
		l.one(systemClass).Path)
	require.Empty(t, l.host.Violations())
}

func TestBadQueriesAreViolations(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{})
	bad := map[string]wmi.Code{"Msvm_Nothing": wmi.InvalidClass, "Win32_Service": wmi.InvalidClass}
	for _, where := range []string{
		"Nmae = 'a'", `Name = 'a\b'`, "Name = 'it's'", "Name = a", "EnabledState = 'on'", "OperationalStatus = 2",
		"Name", "(Name = 'a'", "",
	} {
		bad[systemClass+" WHERE "+where] = wmi.InvalidQuery
	}
	for from, want := range bad {
		_, err := l.host.Query(t.Context(), wmi.Virtualization, "SELECT * FROM "+from)
		require.Equal(t, want, wmi.CodeOf(err), from)
	}
	require.Len(t, l.host.Violations(), len(bad))
}

func FuzzQuery(f *testing.F) {
	f.Add("SELECT Name FROM Msvm_ComputerSystem WHERE NOT (Name LIKE '[a]%' OR EnabledState <> 2)", false)
	f.Add(stateChanges, true)
	f.Fuzz(func(_ *testing.T, wql string, event bool) {
		if q, err := parseQuery(wmi.Virtualization, wql, event); err == nil {
			q.where(props{"Name": "a", "EnabledState": uint64(2)}, nil)
		}
	})
}

func TestBadCallsAreViolations(t *testing.T) {
	t.Parallel()
	l := newLab(t, Config{})
	service := l.one(management).Path
	for want, args := range map[wmi.Code]wmi.Values{
		invalidArguments: {"System": service}, typeMismatch: {"AffectedSystem": string(service)},
	} {
		_, _, err := l.host.Invoke(t.Context(), service, "DestroySystem", args)
		require.Equal(t, want, wmi.CodeOf(err))
	}
	for _, path := range []wmi.Path{l.one(images).Path, wmi.Virtualization.Class(management)} {
		_, _, err := l.host.Invoke(t.Context(), path, "DestroySystem", nil)
		require.Equal(t, invalidMethod, wmi.CodeOf(err))
	}
	for _, s := range []wmi.Settings{
		{Class: memory.class}, {Class: settingsClass, Values: wmi.Values{"Version": "9.0"}},
		{Class: settingsClass, Values: wmi.Values{"Notes": "one"}},
		{Class: settingsClass, Values: wmi.Values{"UserSnapshotType": uint32(3)}},
	} {
		_, code, err := l.host.Invoke(t.Context(), service, "DefineSystem", wmi.Values{"SystemSettings": s})
		require.NoError(t, err)
		require.EqualValues(t, codeInvalidParameter, code)
	}
	require.Len(t, l.host.Violations(), 8)
	require.Empty(t, l.host.VMs())
}

// A value that is not in the schema would never be returned.
func TestObjectsFitTheSchema(t *testing.T) {
	onVirtualTime(t, Config{AnyStorage: true}, func(l *lab) {
		m := l.define("a", l.disk("a.vhdx", ""))
		m.add(connection, wmi.Values{"Parent": m.add(adapter, wmi.Values{})})
		m.start()
		l.logIn("iqn.a", "")
		notes := []string{"CreationClassName", "SystemCreationClassName", "SystemName", "iqn", "lun", "portal"}
		seen := map[string]bool{}
		l.host.locked(func() {
			for o := range l.host.objects() {
				seen[o.class.name] = true
				known := slices.Collect(maps.Keys(o.refresh().export(nil).Values))
				require.Subset(l, append(known, notes...), slices.Collect(maps.Keys(o.props)), o.class.name)
			}
		})
		require.True(l, seen[diskCounters] && seen[adapterCounters] && seen[virtualProcessorCounters])
	})
}
