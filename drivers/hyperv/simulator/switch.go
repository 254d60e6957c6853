package simulator

func (h *Host) addSwitch(name string) {
	h.addFixed(switchClass, props{"Name": newGUID(), "ElementName": name, "EnabledState": 2})
}

// defineSwitch makes a private switch.
func (h *Host) defineSwitch(c *call) error {
	given, err := parseSettings(c.text("SystemSettings"), "Msvm_VirtualEthernetSwitchSettingData")
	if err != nil {
		return err
	}
	if c.list("ResourceSettings") != nil {
		return notSimulated("a new switch with ports")
	}
	return h.run(c, &job{quick: true, work: func() error {
		h.addSwitch(given.name())
		return nil
	}})
}

func (h *Host) destroySwitch(c *call) error {
	found, _, err := h.resolve(c.text("AffectedSystem"), switchClass)
	if err != nil {
		return err
	}
	return h.run(c, &job{quick: true, work: func() error {
		h.fixed = filter(h.fixed, func(o *object) bool { return o != found })
		return nil
	}})
}
