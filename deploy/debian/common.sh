# shellcheck shell=sh
# What the package's scripts share. The build puts this text into each of them.

# It exists from the stop for an upgrade until the start after it.
stopped_mark=/run/warren.stopped-by-dpkg

has_systemd() { [ -d /run/systemd/system ]; }

# may ACTION: whether policy-rc.d allows it. deb-systemd-invoke asks that too, but never starts a unit that is disabled.
may() {
  answer=0
  [ ! -x /usr/sbin/policy-rc.d ] || /usr/sbin/policy-rc.d warren.service "$1" || answer=$?
  [ $answer != 101 ]
}

# A node that was installed from the wheel has a unit of the same name. The package leaves that node alone.
has_wheel_unit() { grep -qs '^ExecStart=/opt/warren/' /etc/systemd/system/warren.service; }
