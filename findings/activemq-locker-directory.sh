#!/bin/bash
# ActiveMQ 5.17.2.
#
# In activemq.xml, the element `shared-file-locker` has an attribute `directory`. One would expect
# the lock to be there, so that it can be put on a file system whose locks work.
#
# The attribute is accepted, and then replaced by the directory of the store, without a message.
# Two brokers with the same lock directory, each with a store of its own, are both master:
#
#     broker A: master
#     broker B: master
#     lock files: store-A/lock store-B/lock
#
# A program that embeds the broker can set the directory, if it does so after `setLocker`.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda openjdk=21.0.10=ha668962_0
debian libactivemq-java=5.17.2+dfsg-2+deb12u1 libactivemq-protobuf-java=1.1-6 libcommons-logging-java=1.2-3 \
    libgeronimo-j2ee-management-1.1-spec-java=1.0.1-1.1 libgeronimo-jms-1.1-spec-java=1.1.1-1 libhawtbuf-java=1.11-2 \
    libslf4j-java=1.7.32-1 libspring-{aop,beans,context,core,expression}-java=4.3.30-2 libxbean-java=4.5-8
unset LD_LIBRARY_PATH
cd "$work" || exit 2

CLASSPATH=$(printf '%s:' "$work"/root/usr/share/java/{activemq-{broker,client,console,kahadb-store,protobuf,spring},\
activemq-openwire-legacy,commons-logging,geronimo-*spec,hawtbuf,slf4j-{api,simple},spring3-*,xbean-spring}.jar)
export CLASSPATH
mkdir locks

for name in A B; do
    cat >$name.xml <<EOF
<beans xmlns="http://www.springframework.org/schema/beans" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
       xsi:schemaLocation="http://www.springframework.org/schema/beans
                           http://www.springframework.org/schema/beans/spring-beans-2.0.xsd
                           http://activemq.apache.org/schema/core
                           http://activemq.apache.org/schema/core/activemq-core.xsd">
  <broker xmlns="http://activemq.apache.org/schema/core" brokerName="$name" useJmx="false" dataDirectory="$work/data">
    <persistenceAdapter>
      <kahaDB directory="$work/store-$name" journalMaxFileLength="1mb">
        <locker><shared-file-locker directory="$work/locks"/></locker>
      </kahaDB>
    </persistenceAdapter>
  </broker>
</beans>
EOF
    start $name.log java org.apache.activemq.console.command.ShellCommand start "xbean:file:$work/$name.xml"
    until_true grep -Eq 'Apache ActiveMQ .* started|slave mode' $name.log
    if grep -q 'slave mode' $name.log; then role=standby; else role=master; fi
    echo "broker $name: $role" >>seen
done
echo "lock files: $(find locks store-? -name lock | sort | paste -s -d ' ')" >>seen
cat seen
verdict [ "$(cat seen)" = $'broker A: master\nbroker B: master\nlock files: store-A/lock store-B/lock' ]
