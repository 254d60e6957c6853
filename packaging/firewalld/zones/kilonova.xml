<?xml version="1.0" encoding="utf-8"?>
<zone>
  <short>Kilonova</short>
  <description>The bridges of Kilonova. Packets cross them, and reach no port of the host.</description>
  <interface name="knb+"/>
  <interface name="kilonova0"/>
  <forward/>
</zone>
