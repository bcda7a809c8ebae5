// Plays a channel with libmpv. Further arguments are options of mpv, such as vo=null or length=60.
//
//     cc play.c -o play $(pkg-config --cflags --libs espalier mpv)
//     ./play https://cdn.example/news/master.m3u8 https://tv.example news TOKEN

#include <espalier.h>
#include <inttypes.h>
#include <mpv/client.h>
#include <stdio.h>
#include <string.h>

static int is(mpv_handle *mpv, const char *property) {
    int flag = 0;
    mpv_get_property(mpv, property, MPV_FORMAT_FLAG, &flag);
    return flag;
}

int main(int count, char **words) {
    if (count < 5) {
        fprintf(stderr, "usage: %s SOURCE ENDPOINT CHANNEL TOKEN [NAME=VALUE ...]\n", words[0]);
        return 64;
    }
    // A real app asks its viewer for consent first.
    const char *options[] = {"source", words[1], "endpoints", words[2], "channel", words[3], "token", words[4],
                             "consent", "share", "player", "mpv", NULL};
    char text[ESPALIER_TEXT_SIZE];
    EspalierViewer viewer;
    if (espalier_start(options, &viewer) < 0 || espalier_url(viewer, text, sizeof text) < 0) {
        espalier_last_error(text, sizeof text);
        fprintf(stderr, "%s\n", text);
        return 1;
    }

    mpv_handle *mpv = mpv_create();
    for (int i = 5; i < count; i++) {
        char *name = strtok(words[i], "="), *value = strtok(NULL, "");
        mpv_set_option_string(mpv, name, value ? value : "yes");
    }
    mpv_initialize(mpv);
    mpv_observe_property(mpv, 0, "core-idle", MPV_FORMAT_NONE);
    mpv_command(mpv, (const char *[]){"loadfile", text, NULL});

    mpv_event *event;
    while ((event = mpv_wait_event(mpv, 0.5))->event_id != MPV_EVENT_END_FILE) {
        int state = is(mpv, "pause") ? ESPALIER_PLAYER_IDLE : is(mpv, "core-idle") ? ESPALIER_PLAYER_WAITING : ESPALIER_PLAYER_PLAYING;
        double buffer = -1;
        mpv_get_property(mpv, "demuxer-cache-duration", MPV_FORMAT_DOUBLE, &buffer);
        espalier_set_player_state(viewer, state, (int32_t)(buffer * 1000));
        while (espalier_next_event(viewer, 0, text, sizeof text) > 0) puts(text);
        fflush(stdout);
    }
    int error = ((mpv_event_end_file *)event->data)->error;
    if (error) fprintf(stderr, "mpv: %s\n", mpv_error_string(error));

    EspalierStatistics counted;
    espalier_statistics(viewer, &counted, sizeof counted);
    printf("%" PRIu64 " bytes from the CDN, %" PRIu64 " from viewers\n", counted.bytes_from_cdn, counted.bytes_from_peers);
    mpv_terminate_destroy(mpv);
    espalier_stop(viewer);
    return error != 0;
}
