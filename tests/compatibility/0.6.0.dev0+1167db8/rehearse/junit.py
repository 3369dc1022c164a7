"""Print the elements of the JUnit report, without the attributes that hold times or sentences."""

from xml.etree import ElementTree

for element in ElementTree.parse("rehearsal.xml").iter():
    if element.tag != "system-out":
        names = ("name", "classname", "tests", "failures", "errors", "skipped")
        print(element.tag, {name: element.get(name) for name in names if name in element.attrib})
