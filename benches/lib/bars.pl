#!/usr/bin/env perl
# Draws the table of peers.sh as bars: microseconds of processor time per request, two bars for each line. The argument names the peer.
use strict;
use warnings;

my @rows = map { [(split /\s*\|\s*/)[1 .. 3]] } <STDIN>;
my ($most) = sort { $b <=> $a } map { @$_[1, 2] } @rows;
my ($left, $width, $height) = (250, 460, 46);
printf qq(<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="12">\n),
    $left + $width + 60, 40 + $height * @rows;
print qq(<rect width="100%" height="100%" fill="white"/>\n);
print qq(<text x="8" y="20">Processor time per request in us: <tspan fill="#1f77b4">Shoal</tspan>, <tspan fill="#b04a3a">$ARGV[0]</tspan></text>\n);
for my $n (0 .. $#rows) {
    my ($name, @us) = @{$rows[$n]};
    my $top = 34 + $height * $n;
    printf qq(<text x="8" y="%d">%s</text>\n), $top + 20, $name;
    for my $side (0, 1) {
        my ($y, $long) = ($top + 4 + 17 * $side, $us[$side] / $most * $width);
        printf qq(<rect x="%d" y="%d" width="%.1f" height="14" fill="%s"/>\n), $left, $y, $long, ("#1f77b4", "#b04a3a")[$side];
        printf qq(<text x="%.1f" y="%d">%.2f</text>\n), $left + $long + 5, $y + 11, $us[$side];
    }
}
print "</svg>\n";
