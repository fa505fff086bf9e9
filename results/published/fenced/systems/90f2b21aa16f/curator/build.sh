#!/bin/sh
# Builds the client in the current directory.
set -eu
here=$(dirname "$0")
for jar in curator-client curator-framework curator-recipes guava zookeeper zookeeper-jute slf4j-api slf4j-nop; do
    ln -sf "/usr/share/java/$jar.jar" .
done
javac -J-XX:TieredStopAtLevel=1 -cp '*' -d classes "$here/Client.java" "$here/../../../systems/init/Schism.java"
jar cf client.jar -C classes .
