// Serves a stream with the options on its command line, and prints its events and statistics.

#include <espalier.h>
#include <stdio.h>

int main(int count, const char **words) {
    char text[ESPALIER_TEXT_SIZE];
    EspalierViewer viewer;
    EspalierStatistics counted = {0};
    if (count < 2 || espalier_start(words + 1, &viewer) < 0 || espalier_url(viewer, text, sizeof text) < 0) return 1;
    setvbuf(stdout, NULL, _IONBF, 0);
    printf("ESPALIER_URL=%s\n", text);
    for (;;) {
        if (espalier_next_event(viewer, 1000, text, sizeof text) > 0) puts(text);
        espalier_statistics(viewer, &counted, sizeof counted);
        printf("from peers %lu, in memory %lu\n", (unsigned long)counted.bytes_from_peers, (unsigned long)counted.bytes_in_memory);
    }
}
