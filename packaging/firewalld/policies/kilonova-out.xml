<?xml version="1.0" encoding="utf-8"?>
<policy target="ACCEPT">
  <description>Instances reach other machines through kilonova0.</description>
  <ingress-zone name="kilonova"/>
  <egress-zone name="ANY"/>
</policy>
