# Draws README's chart as SVG on standard output. bench_workloads first defines the data blocks $rates and $stall.
# Each of their rows has a title, the figure of lockfs, and that of etcd.

set terminal svg size 720, 330 font "sans-serif,13" background "white" noenhanced
unset border
unset xtics
set ytics scale 0
set lmargin at screen 0.33
set rmargin at screen 0.9
set xrange [0:*] noextend
set style fill solid noborder

with_commas(n) = n < 1000 ? sprintf("%d", n) : sprintf("%d,%03d", n / 1000, n % 1000)
label(figure) = with_commas(int(figure + 0.5))

# Two bars for each row of the block `data`, with their figures.
bars = 'data using (0):0:(0):2:($0 - 0.38):0:ytic(1) with boxxyerror linecolor "#1f6feb" title "lockfs", \
        "" using (0):0:(0):3:0:($0 + 0.38) with boxxyerror linecolor "#a8b1bb" title "etcd", \
        "" using 2:($0 - 0.19):(label($2)) with labels left offset 0.5, 0 notitle, \
        "" using 3:($0 + 0.19):(label($3)) with labels left offset 0.5, 0 notitle'

set multiplot

set label 1 "Locks taken and released in a second (more is better)" at screen 0.02, 0.95 font "sans-serif,14"
set key at screen 0.98, 0.42 reverse Left samplen 1
set tmargin at screen 0.91
set bmargin at screen 0.29
set yrange [|$rates| - 0.5:-0.5]
data = "$rates"
plot @bars

set label 1 "Milliseconds without grants (less is better)" at screen 0.02, 0.22
unset key
set tmargin at screen 0.18
set bmargin at screen 0.025
set yrange [0.5:-0.5]
data = "$stall"
plot @bars

unset multiplot
