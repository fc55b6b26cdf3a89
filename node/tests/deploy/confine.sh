#!/usr/bin/env bash
# Runs a command where even a kubelet changes nothing of the machine.
#
#   confine.sh COMMAND...
#
# The command gets namespaces of its own, with no network but loopback, and new cgroups below those of the caller. It can write to
# the working directory, to an empty /run, /var/lib and /var/log, and to the kernel's settings of its own network. When it or
# this script ends, so does all that it has started. Calls may nest.
#
# Needs root and cgroup v1: in v2, a cgroup that has processes, as the caller's does, cannot pass controllers to its children.
source "$(dirname "$0")/lib.sh"

# A kubelet does not start unless it finds these values or can set them. It finds them in plain files.
declare -rA SHOWN=(
    [kernel.keys.root_maxbytes]=25000000 [kernel.keys.root_maxkeys]=1000000 [kernel.panic]=10 [kernel.panic_on_oops]=1
    [vm.overcommit_memory]=1 [vm.panic_on_oom]=0
)

# The cgroups of this process, by their controllers.
declare -A cgroups
while IFS=: read -r _ controllers path; do
    if [[ -n $controllers ]]; then cgroups[$controllers]=/sys/fs/cgroup/${controllers#name=}${path%/}; fi
done </proc/self/cgroup

make_cgroups() {
    local parent
    for parent in "${cgroups[@]}"; do
        mkdir "$parent/$child"
        if [[ -e $parent/cpuset.cpus ]]; then cp "$parent"/cpuset.{cpus,mems} "$parent/$child"; fi
        # The weight of eight processes. On a busy machine, all of them together would otherwise get the time of one.
        if [[ -e $parent/cpu.shares ]]; then echo 8192 >"$parent/$child/cpu.shares"; fi
    done
}

remove_cgroups() {
    local parent left=0
    for parent in "${cgroups[@]}"; do
        if [[ ! -d $parent/$child ]]; then continue; fi
        # runc freezes a container while it changes its limits, and a frozen process does not die.
        find "$parent/$child" -name freezer.state -exec sh -c 'echo THAWED >"$1"' thaw {} \;
        find "$parent/$child" -type d -delete || left=1
    done
    return $left
}

protect_files() {
    local work=$PWD target
    findmnt --list --noheadings --uniq --options rw --output TARGET | grep -Ev '^/(dev|proc|run|sys)(/|$)' | while read -r target; do
        mount --no-mtab -o remount,bind,ro "$target"
    done
    for target in /run /dev/shm; do mount --no-mtab -t tmpfs confined "$target"; done
    mount --rbind "$work" "$work"
    mount -o remount,bind,rw "$work"
    cd "$work"
    # Not in memory: they take images and the logs of pods.
    for target in lib log; do mount --bind "$(mktemp -d "$work/$target-XXXX")" "/var/$target"; done
}

protect_kernel() {
    local name
    mount --bind -o ro /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,rw /proc/sys/net
    for name in "${!SHOWN[@]}"; do
        echo "${SHOWN[$name]}" >"/run/$name"
        mount --bind "/run/$name" "/proc/sys/${name//.//}"
    done
    # Mounted from here, each hierarchy begins at the new cgroup.
    umount --lazy /sys
    mount -t sysfs -o ro confined /sys
    mount -t tmpfs confined /sys/fs/cgroup
    for name in "${!cgroups[@]}"; do
        mount --mkdir -t cgroup -o "${name/#name=/none,name=}" confined "/sys/fs/cgroup/${name#name=}"
    done
}

if [[ $$ -eq 1 && ${1:-} == --inside ]]; then
    protect_files
    protect_kernel
    ip link set lo up
    # This shell stays, to reap orphans.
    "${@:2}"
    exit
fi

[[ $(id -u) -eq 0 ]] || fail "$0 needs root"
[[ -v cgroups[memory] ]] || fail "$0 needs cgroup v1: boot with systemd.unified_cgroup_hierarchy=0"
readonly child=shoal-test-$$
trap 'jobs -p | xargs -r kill -KILL 2>/dev/null || true; eventually remove_cgroups' EXIT
trap 'exit 130' HUP INT TERM
make_cgroups
(
    for parent in "${cgroups[@]}"; do echo 0 >"$parent/$child/cgroup.procs"; done
    exec setpriv --pdeathsig KILL unshare --cgroup --ipc --mount-proc --net --pid --uts --kill-child "$0" --inside "$@"
) &
wait $!
