// Plays a channel with mpv, because the JVM has no player of its own. Further arguments go to mpv.
//
//     kotlinc Play.kt -cp espalier.jar -include-runtime -d play.jar
//     java -cp play.jar:espalier.jar:jna.jar PlayKt https://cdn.example/news/master.m3u8 https://tv.example news TOKEN

import espalier.Consent
import espalier.Viewer
import kotlin.concurrent.thread
import kotlin.system.exitProcess

fun main(words: Array<String>) {
    if (words.size < 4) {
        System.err.println("usage: PlayKt SOURCE ENDPOINT CHANNEL TOKEN [OPTION ...]")
        exitProcess(64)
    }
    val (source, endpoint, channel, token) = words
    // A real app asks its viewer for consent first.
    val status = Viewer(source, listOf(endpoint), channel, token, Consent.SHARE).use { viewer ->
        thread { viewer.events().forEach(::println) }
        val player = ProcessBuilder(listOf("mpv") + words.drop(4) + viewer.url).inheritIO().start()
        player.waitFor().also { println(viewer.statistics) }
    }
    exitProcess(status)
}
