<?xml version="1.0" encoding="utf-8"?>
<policy target="ACCEPT">
  <description>Other machines reach the floating IPs on kilonova0.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="kilonova"/>
</policy>
