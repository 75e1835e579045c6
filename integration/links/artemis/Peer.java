import java.io.File;
import java.util.Scanner;
import java.util.Set;
import org.apache.activemq.artemis.api.core.QueueConfiguration;
import org.apache.activemq.artemis.api.core.RoutingType;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.security.CheckType;
import org.apache.activemq.artemis.core.security.Role;
import org.apache.activemq.artemis.core.server.JournalType;
import org.apache.activemq.artemis.core.server.impl.ActiveMQServerImpl;
import org.apache.activemq.artemis.core.settings.impl.AddressFullMessagePolicy;
import org.apache.activemq.artemis.core.settings.impl.AddressSettings;
import org.apache.activemq.artemis.spi.core.security.ActiveMQSecurityManager;

/**
 * Artemis with a journal. Its arguments are a folder and the URLs of its acceptors. Each line of its input names a
 * queue, which it creates if need be, and whose length it prints. It ends with its input.
 */
public class Peer implements ActiveMQSecurityManager {
    public static void main(String[] arguments) throws Exception {
        var configuration = new ConfigurationImpl();
        configuration.setBrokerInstance(new File(arguments[0]));
        configuration.setJournalType(JournalType.NIO).setJMXManagementEnabled(false).setMaxDiskUsage(-1);
        for (int i = 1; i < arguments.length; i++) {
            configuration.addAcceptorConfiguration("acceptor" + i, arguments[i]);
        }
        configuration.addAddressSetting(
            "#", new AddressSettings().setAutoCreateAddresses(false).setAutoCreateQueues(false));
        configuration.addAddressSetting(
            "small.#",
            new AddressSettings().setMaxSizeBytes(100_000).setAddressFullMessagePolicy(AddressFullMessagePolicy.BLOCK));
        configuration.addAddressSetting(
            "automatic.#", new AddressSettings().setAutoCreateAddresses(true).setAutoCreateQueues(true));
        var server = new ActiveMQServerImpl(configuration, new Peer());
        server.start();
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            String name = input.nextLine();
            if (server.locateQueue(name) == null) {
                var type = name.contains("topic.") ? RoutingType.MULTICAST : RoutingType.ANYCAST;
                server.createQueue(QueueConfiguration.of(name).setRoutingType(type).setAutoCreateAddress(true));
            }
            System.out.println(server.locateQueue(name).getMessageCount());
        }
        Runtime.getRuntime().halt(0);
    }

    @Override
    public boolean validateUser(String user, String password) {
        return user == null || user.equals("guest") && "guest".equals(password);
    }

    @Override
    public boolean validateUserAndRole(String user, String password, Set<Role> roles, CheckType check) {
        return validateUser(user, password);
    }
}
