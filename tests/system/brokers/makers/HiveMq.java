import com.hivemq.embedded.EmbeddedExtension;
import com.hivemq.embedded.EmbeddedHiveMQ;
import com.hivemq.extension.sdk.api.ExtensionMain;
import com.hivemq.extension.sdk.api.auth.SimpleAuthenticator;
import com.hivemq.extension.sdk.api.parameter.ExtensionStartInput;
import com.hivemq.extension.sdk.api.parameter.ExtensionStartOutput;
import com.hivemq.extension.sdk.api.parameter.ExtensionStopInput;
import com.hivemq.extension.sdk.api.parameter.ExtensionStopOutput;
import com.hivemq.extension.sdk.api.services.Services;
import java.nio.file.Files;
import java.nio.file.Path;

/** HiveMQ's Community Edition in DIRECTORY, which has its config.xml. SIGTERM stops it as its own script does. */
public class HiveMq {
    public static void main(String[] arguments) throws Exception {
        Path directory = Path.of(arguments[0]);
        Path data = Files.createDirectories(directory.resolve("data"));
        Path extensions = Files.createDirectories(directory.resolve("extensions"));
        EmbeddedExtension everybody = EmbeddedExtension.builder()
                .withId("everybody").withName("everybody").withVersion("1").withAuthor("FogFun")
                .withExtensionMain(new Everybody()).build();
        EmbeddedHiveMQ broker = EmbeddedHiveMQ.builder()
                .withConfigurationFolder(directory).withDataFolder(data).withExtensionsFolder(extensions)
                .withEmbeddedExtension(everybody).build();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> broker.stop().join()));
        broker.start().join();
    }

    /** HiveMQ refuses all clients unless an extension lets them in. */
    static class Everybody implements ExtensionMain {
        public void extensionStart(ExtensionStartInput input, ExtensionStartOutput output) {
            SimpleAuthenticator authenticator = (client, answer) -> answer.authenticateSuccessfully();
            Services.securityRegistry().setAuthenticatorProvider(provider -> authenticator);
        }

        public void extensionStop(ExtensionStopInput input, ExtensionStopOutput output) {}
    }
}
